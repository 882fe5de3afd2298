//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/internal/drain"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/hsm/soft"
)

// An import performs the steps of CKM_RSA_AES_KEY_WRAP separately, because more devices support the steps than the combined mechanism:
//
//	import key --OAEP--> temporary AES key --RFC 5649--> the key, unreadable and without rights --RFC 5649 under the master--> blob

var _ hsm.Importer = (*Token)(nil)

// importBits is the size of an RSA import key. It gives 128 bits of security (SP 800-57 Part 1 §5.6.1), and is the same as on the soft
// token.
const importBits = 3072

// importSession is a separate PKCS #11 session that owns the import keys and every temporary object of an import. Each master session has
// one. Imports do not use the master session itself, because generating an RSA key takes seconds, and no other key could be opened during
// that time.
type importSession struct {
	mu     sync.Mutex
	handle p11.SessionHandle // 0 until the first import key is generated
}

func (i *importSession) with(l *link, f func(p11.SessionHandle) error) (err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	defer l.calls.leave(l.calls.enter())
	if i.handle == 0 {
		if i.handle, err = l.ownSession(); err != nil {
			return err
		}
	}
	return l.retryWithEviction(i.handle, f)
}

func (i *importSession) close(l *link) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.handle != 0 {
		l.closeSession(i.handle)
	}
}

// importKey is an RSA key that is used for a single import. It is registered with the master session as a drain.Copy, so that sealing the
// token destroys it.
type importKey struct {
	hsm.Redacted
	*drain.Copy
	session *session
	pair    *importPair
	public  []byte
	used    atomic.Bool
}

// NewImportKey implements hsm.Importer.
func (t *Token) NewImportKey(ctx context.Context, form hsm.Form) (hsm.ImportKey, error) {
	s, err := t.enter(ctx, "make an import key")
	if err != nil {
		return nil, err
	}
	defer s.End()
	if _, err := hsm.ParseForm(string(form)); err != nil && form != "" {
		return nil, err
	}
	hash, err := t.oaep.in.find(form)
	if err != nil {
		return nil, fmt.Errorf("%w: importing into %s: %w", hsm.ErrUnsupported, t.info.Model, err)
	}
	k := &importKey{session: s}
	err = s.imports.with(s.link, func(w p11.SessionHandle) (err error) {
		k.pair, err = s.link.newOneTimePair(w, cmp.Or(t.importBits, importBits))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("generating an import key: %w", s.link.fault(err))
	}
	k.pair.oaep, k.Copy = hash, s.Adopt(k.destroy)
	if k.public, err = x509.MarshalPKIXPublicKey(k.pair.public); err != nil {
		k.Release()
		return nil, fmt.Errorf("encoding an import key: %w", err)
	}
	return k, nil
}

// unwrapOnlyTemplate returns the attributes that an import key forces on the temporary AES key that it unwraps. They allow the AES key only
// to unwrap. If that key could decrypt or be read, it would reveal the imported key material.
func unwrapOnlyTemplate() template {
	return template{attr(p11.CKA_SENSITIVE, true), attr(p11.CKA_EXTRACTABLE, false)}.with(usage(p11.CKA_UNWRAP)...)
}

// newOneTimePair generates an import key.
func (l *link) newOneTimePair(w p11.SessionHandle, bits int) (*importPair, error) {
	restrict, release := nested(p11.CKA_UNWRAP_TEMPLATE, unwrapOnlyTemplate())
	defer release()
	return l.newImportPair(w, bits, template{attr(p11.CKA_COPYABLE, false), mechanisms(p11.CKM_RSA_PKCS_OAEP), restrict})
}

func (k *importKey) destroy() {
	s := k.session
	if s.link.lost.Load() != nil {
		return // the device was lost, and the key with it
	}
	_ = s.imports.with(s.link, func(w p11.SessionHandle) error { // the session is already open, so this cannot fail
		s.destroyOn(w, k.pair.private)
		return nil
	})
}

// Form implements hsm.ImportKey.
func (k *importKey) Form() hsm.Form { return k.pair.oaep.form }

// PublicKey implements hsm.ImportKey.
func (k *importKey) PublicKey() []byte { return bytes.Clone(k.public) }

// Destroy implements hsm.ImportKey.
func (k *importKey) Destroy() { k.Release() }

// Import implements hsm.ImportKey.
func (k *importKey) Import(ctx context.Context, b hsm.Binding, wrapped []byte) (hsm.WrappedKey, error) {
	s := k.session
	if err := ctx.Err(); err != nil {
		return hsm.WrappedKey{}, fmt.Errorf("import: %w", err)
	}
	if err := s.info.Accepts(b); err != nil {
		return hsm.WrappedKey{}, err
	}
	if err := k.Begin(); err != nil {
		return hsm.WrappedKey{}, s.token.why(err)
	}
	defer k.End()
	if k.used.Swap(true) {
		return hsm.WrappedKey{}, fmt.Errorf("%w: the import key was used already", hsm.ErrClosed)
	}
	defer k.Release()
	if err := hsm.Imports(s.token, b.Algorithm); err != nil {
		return hsm.WrappedKey{}, err
	}
	out, err := k.wrapUnderMaster(ctx, b, wrapped)
	if err != nil {
		return hsm.WrappedKey{}, s.link.fault(err)
	}
	return out, nil
}

// wrapUnderMaster wraps the imported key material under the master key. It then tests the result by unwrapping it, as every node will. For
// a key pair, this test also proves that the private key matches the public key.
func (k *importKey) wrapUnderMaster(ctx context.Context, b hsm.Binding, imported []byte) (out hsm.WrappedKey, err error) {
	s := k.session
	a, err := lookup(b.Algorithm)
	if err != nil {
		return out, err
	}
	if err := hsm.NeedsPublicKey(a.id, imported); err != nil {
		return out, err
	}
	b.Generation = s.info.Generation
	wrapped, spki, _ := hsm.CutPublicKey(imported) // this cannot fail, because NeedsPublicKey has parsed the same bytes
	if n := len(wrapped) - k.pair.public.Size(); len(imported) > hsm.MaxImport || n < 16 || n%8 != 0 {
		return out, hsm.NotUnwrapped(k.Form())
	}
	var refused bool
	err = s.imports.with(s.link, func(w p11.SessionHandle) (err error) {
		try := func() error {
			out = hsm.WrappedKey{Binding: b}
			out.Binding.PublicKey = spki
			return k.rewrap(w, a, wrapped, &out)
		}
		refused, err = inquiry{
			try: try, known: func() error { return k.rewrapSample(w, a, b) },
			mayRefuse: func(err error) bool { return !errors.Is(err, ErrModule) }, proves: rejectsWrappedKey,
		}.judge(try())
		return err
	})
	if refused {
		return out, k.explainRefusal(a, err)
	} else if err != nil {
		return out, err
	}
	if err := out.Validate(); err != nil {
		return out, k.explainRefusal(a, err)
	}
	if out.MAC, err = s.mac(ctx, hsm.BindingMessage(out.Binding, out.Blob)); err != nil {
		return out, fmt.Errorf("binding a key: %w", err)
	}
	r, err := s.unwrapKey(ctx, a, out)
	if errors.Is(err, hsm.ErrWrappedKey) {
		return out, k.explainRefusal(a, err)
	} else if err != nil {
		return out, err
	}
	r.release()
	// Both of the master's wrap keys are checked. One has wrapped the key, and the other was used to compute a secret key's alias.
	return out, cmp.Or(s.checkMaster(ctx, false), s.checkMaster(ctx, true))
}

// rewrap moves material from the import key to the master.
func (k *importKey) rewrap(w p11.SessionHandle, a *algorithm, wrapped []byte, out *hsm.WrappedKey) error {
	s := k.session
	return s.link.withImported(w, k.pair, a, wrapped, func(o p11.ObjectHandle) error { return s.wrapImported(w, a, o, out) })
}

// rewrapSample is rewrap with material that is known to be good. The result is dropped.
func (k *importKey) rewrapSample(w p11.SessionHandle, a *algorithm, b hsm.Binding) error {
	material, spki, err := soft.Sample(a.id)
	if err != nil {
		return err
	}
	wrapped, err := k.pair.wrap(material)
	if err != nil {
		return err
	}
	b.PublicKey = spki
	return k.rewrap(w, a, wrapped, &hsm.WrappedKey{Binding: b})
}

// wrap wraps material to the pair, as a client does.
func (e *importPair) wrap(material []byte) ([]byte, error) {
	if e.oaep.form == hsm.FormRSASHA1 {
		return keywrap.WrapRSASHA1(e.public, material)
	}
	return keywrap.WrapRSA(e.public, material)
}

// explainRefusal returns the same error for every way in which the device can refuse imported material. The device's error codes do not
// distinguish a damaged wrapping from a wrong key, so the message names both causes.
func (k *importKey) explainRefusal(a *algorithm, err error) error {
	k.session.token.log.Debug("the device refused imported material", "algorithm", a.id, "err", err)
	cause := "it is not a key for " + string(a.id)
	if a.isPair() {
		cause += " in PKCS #8 DER (openssl pkcs8 -topk8 -nocrypt -outform DER), or an appended public key does not belong to it"
	}
	return fmt.Errorf("%w, which the first line of the import key's file names; or %s", hsm.NotUnwrapped(k.Form()), cause)
}

// withImported unwraps an imported key inside the device, and calls f with the key's handle. It first unwraps the temporary AES key with
// RSA-OAEP, and then the imported key with that AES key. It always destroys both keys before it returns.
func (l *link) withImported(w p11.SessionHandle, pair *importPair, a *algorithm, wrapped []byte,
	f func(p11.ObjectHandle) error) (err error) {
	m, size := l.token.module, pair.public.Size()
	opening, release := nested(p11.CKA_UNWRAP_TEMPLATE, rewrapTemplate())
	defer release()
	temporary := masterTemplate(labelImportPair, nil, false, p11.CKK_AES).with(usage(p11.CKA_UNWRAP)...).with(l.pad.only(), opening)
	kek, err := m.ctx.UnwrapKey(w, pair.oaep.mechanism(), pair.private, wrapped[:size], temporary)
	if err != nil {
		return check("C_UnwrapKey", err)
	}
	defer func() { err = errors.Join(err, m.destroyTransit(w, kek)) }()
	if err := m.isRestricted(w, kek); err != nil {
		return err
	}
	object, err := m.ctx.UnwrapKey(w, l.pad.mechanism(), kek, wrapped[size:], a.passingCopy())
	if err != nil {
		return check("C_UnwrapKey", err)
	}
	defer func() { err = errors.Join(err, m.destroyTransit(w, object)) }()
	if err := m.isProtected(w, object, true); err != nil {
		return err
	}
	return f(object)
}

// wrapImported wraps an imported key under the master, and stores the result in k.Blob. For a secret key, it also computes k.Alias. For a
// key pair that was imported without its public key, it reads the public key from the device.
func (s *session) wrapImported(w p11.SessionHandle, a *algorithm, object p11.ObjectHandle, k *hsm.WrappedKey) (err error) {
	m := s.token.module
	if k.Blob, err = m.wrap(w, s.link.pad.number, s.kek(k.Binding.Exportable), object); err != nil {
		return err
	}
	k.MAC = make([]byte, macSize) // a placeholder; the caller computes the MAC
	switch {
	case !a.isPair():
		other, err := m.wrap(w, s.link.pad.number, s.kek(!k.Binding.Exportable), object)
		// This blob must not be kept. For a non-exportable secret it is wrapped under the export key, so it would allow an export.
		defer clear(other)
		alias := sha256.Sum256(other)
		k.Alias = alias[:]
		return err
	case k.Binding.PublicKey == nil:
		public, err := a.public(m, w, object)
		if err != nil {
			return err
		}
		k.Binding.PublicKey, err = hsm.MarshalPublicKey(a.id, public)
		return err
	}
	return nil
}
