//go:build cgo && unix

package pkcs11

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/internal/drain"
	"github.com/conclave-vault/conclave/hsm/keywrap"
)

var _ hsm.Rewrapper = (*Token)(nil)

const (
	labelRewrap       = "conclave-rewrap"
	labelRewrapTarget = "conclave-rewrap-target"
)

// rewrapTemplate is what the device imposes on what a rewrap handle unwraps: still unreadable, but it can be wrapped.
func rewrapTemplate() template {
	return template{attr(p11.CKA_SENSITIVE, true), attr(p11.CKA_EXTRACTABLE, true)}
}

// rewrapping is two sessions of its own: one owns two generations of masters and does nothing else, keys are moved on the other, which can be
// replaced. It is a copy of the open master session, so that sealing ends it, and its handles with it.
type rewrapping struct {
	hsm.Redacted
	*drain.Copy
	session *session // of the open master
	link    *link
	from    masterKeys
	to      masterKeys
	// canaries are a key of zeros under each wrap key of from. The target needs none, because callers open each result.
	canaries map[p11.ObjectHandle][]byte

	owner p11.SessionHandle
	mu    sync.Mutex // one key at a time
	work  p11.SessionHandle
}

// BeginRewrap implements hsm.Rewrapper. It is refused (ErrModule) if the device lets a handle of it unwrap something readable.
func (t *Token) BeginRewrap(ctx context.Context, from, to *hsm.Master) (hsm.Rewrapping, error) {
	s, err := t.enter(ctx, "rewrap")
	if err != nil {
		return nil, err
	}
	defer s.End()
	return s.beginRewrap(from, to)
}

func (s *session) beginRewrap(from, to *hsm.Master) (hsm.Rewrapping, error) {
	if err := hsm.ValidateRewrap(s.info, from, to); err != nil {
		return nil, err
	}
	r := &rewrapping{session: s, link: s.link, canaries: map[p11.ObjectHandle][]byte{}}
	if err := r.start(from, to); err != nil {
		r.close()
		return nil, fmt.Errorf("rewrap: %w", s.link.fault(err))
	}
	r.Copy = s.Adopt(r.close)
	return r, nil
}

func (r *rewrapping) start(from, to *hsm.Master) (err error) {
	if r.owner, err = r.link.ownSession(); err != nil {
		return err
	}
	if r.work, err = r.link.ownSession(); err != nil {
		return err
	}
	return r.load(from, to)
}

func (r *rewrapping) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range []p11.SessionHandle{r.work, r.owner} {
		if s != 0 {
			r.link.closeSession(s)
		}
	}
}

// load imports the six keys as objects of the session.
func (r *rewrapping) load(from, to *hsm.Master) error {
	defer r.link.calls.leave(r.link.calls.enter())
	opening, release := nested(p11.CKA_UNWRAP_TEMPLATE, rewrapTemplate())
	defer release()
	own := func(f func(p11.SessionHandle) error) error { return r.link.retryWithEviction(r.owner, f) }
	handles, targets := slices.Repeat([]string{labelRewrap}, 3), slices.Repeat([]string{labelRewrapTarget}, 3)
	if err := r.from.load(r.link, from, handles, usage(p11.CKA_UNWRAP).with(r.link.pad.only(), opening), nil, false, own); err != nil {
		return err
	}
	if err := r.to.load(r.link, to, targets, usage(p11.CKA_WRAP).with(r.link.pad.only()), nil, false, own); err != nil {
		return err
	}
	var err error
	if r.from.info.Check, err = from.Check(); err != nil {
		return err
	}
	return errors.Join(r.attack(r.from.wrap, from.Wrap), r.attack(r.from.export, from.WrapExport))
}

// attack tries to unwrap something readable under a rewrap handle. Whoever could would read the whole catalog.
func (r *rewrapping) attack(handle p11.ObjectHandle, kek []byte) error {
	blob, err := keywrap.Wrap(kek, make([]byte, keySize))
	if err != nil {
		return err
	}
	r.canaries[handle] = blob
	m := r.link.token.module
	var o p11.ObjectHandle
	err = r.link.retryWithEviction(r.work, func(w p11.SessionHandle) (err error) {
		o, err = m.ctx.UnwrapKey(w, r.link.pad.mechanism(), handle, blob, template{
			attr(p11.CKA_CLASS, p11.CKO_SECRET_KEY), attr(p11.CKA_KEY_TYPE, p11.CKK_AES), attr(p11.CKA_TOKEN, false),
			attr(p11.CKA_SENSITIVE, false), attr(p11.CKA_EXTRACTABLE, true),
		})
		return check("C_UnwrapKey", err)
	})
	if errors.Is(err, errFull) { // this is not the refusal that we are looking for
		return err
	}
	if err != nil {
		return nil // as it should
	}
	return r.link.token.refused(errors.Join(fmt.Errorf("%w: CKA_UNWRAP_TEMPLATE of a rewrap handle", errNotEnforced), m.destroyTransit(r.work, o)))
}

// End implements hsm.Rewrapping.
func (r *rewrapping) End() { r.Release() }

// Rewrap implements hsm.Rewrapping.
func (r *rewrapping) Rewrap(ctx context.Context, k hsm.WrappedKey) (hsm.WrappedKey, error) {
	if err := ctx.Err(); err != nil {
		return hsm.WrappedKey{}, fmt.Errorf("rewrap: %w", err)
	}
	if err := r.Begin(); err != nil {
		return hsm.WrappedKey{}, r.link.token.why(err)
	}
	defer r.Copy.End()
	if err := r.from.info.Wraps(k); err != nil {
		return hsm.WrappedKey{}, err
	}
	a, err := r.link.token.usable(k.Binding.Algorithm)
	if err != nil {
		return hsm.WrappedKey{}, err
	}
	defer r.link.calls.leave(r.link.calls.enter())
	r.mu.Lock()
	defer r.mu.Unlock()
	out, err := r.onGoodSession(func() (out hsm.WrappedKey, err error) {
		err = r.link.retryWithEviction(r.work, func(p11.SessionHandle) (err error) {
			if out, err = r.rewrap(ctx, a, k); !isInconclusive(err) { // a damaged master rejects good keys
				err = cmp.Or(masterFault(r.checkFormer(ctx, k.Binding.Exportable)), err)
			}
			return err
		})
		return out, err
	})
	if err != nil {
		return hsm.WrappedKey{}, r.link.fault(err)
	}
	return out, nil
}

// onGoodSession runs f, and once more on another session if an operation was left active on this one, as pool.lend does.
func (r *rewrapping) onGoodSession(f func() (hsm.WrappedKey, error)) (out hsm.WrappedKey, err error) {
	if r.work != 0 {
		if out, err = f(); classOf(err) != active {
			return out, err
		}
		r.link.closeSession(r.work)
	}
	var again error
	if r.work, again = r.link.ownSession(); again != nil { // 0: the next key tries again
		return out, errors.Join(err, again)
	}
	return f()
}

func (r *rewrapping) rewrap(ctx context.Context, a *algorithm, k hsm.WrappedKey) (out hsm.WrappedKey, err error) {
	m := r.link.token.module
	if err := checkBinding(r.formerMAC, k); err != nil {
		return out, err
	}
	if n := len(k.Blob); n < a.minBlob || n > a.maxBlob {
		return out, fmt.Errorf("%w: its binding", hsm.ErrWrappedKey)
	}
	object, err := r.unwrap(ctx, a, k)
	if err != nil {
		return out, err
	}
	defer func() {
		if gone := m.destroyTransit(r.work, object); err == nil {
			err = gone
		}
	}()
	err = r.session.judgeBlob(ctx, a, func() error { return r.link.examine(r.work, a, object, k.Binding.PublicKey, true) })
	if err != nil {
		return out, err
	}
	out.Binding = k.Binding
	out.Binding.Generation = r.to.info.Generation
	out.Blob, err = r.wrap(object, k.Binding.Exportable)
	if err != nil {
		return out, fmt.Errorf("%s of %s key: %w", r.link.pad, withArticle(a.name), err)
	}
	if n := len(out.Blob); n < a.minBlob || n > a.maxBlob {
		return out, fmt.Errorf("%s of %s key gave %d bytes", r.link.pad, withArticle(a.name), n)
	}
	out.MAC, err = m.hmac(r.work, p11.CKM_SHA256_HMAC, r.to.bind, hsm.BindingMessage(out.Binding, out.Blob), macSize)
	return out, err
}

func (r *rewrapping) formerMAC(message []byte) ([]byte, error) {
	return r.link.token.module.hmac(r.work, p11.CKM_SHA256_HMAC, r.from.bind, message, macSize)
}

// checkFormer tests the keys of the former generation that open one key.
func (r *rewrapping) checkFormer(ctx context.Context, exportable bool) error {
	row, err := lookup(hsm.AES256GCM)
	if err != nil {
		return err
	}
	m, kek := r.link.token.module, r.from.kek(exportable)
	err = r.session.judgeWrapKey(ctx, func() error {
		object, err := m.ctx.UnwrapKey(r.work, r.link.pad.mechanism(), kek, r.canaries[kek], row.transitCopy())
		if err != nil {
			return check("C_UnwrapKey", err)
		}
		return m.destroyTransit(r.work, object)
	})
	if err != nil {
		return err
	}
	return checkBindKey(r.formerMAC, r.from.info.Check.Bind)
}

// wrap wraps a key under the new master. If the device refuses only this key, the error is not hsm.ErrBusy, so the other keys go on.
func (r *rewrapping) wrap(object p11.ObjectHandle, exportable bool) (blob []byte, err error) {
	kek, pad := r.to.kek(exportable), r.link.pad.number
	try := func() (err error) {
		blob, err = r.link.token.module.wrap(r.work, pad, kek, object)
		return err
	}
	refused, err := inquiry{try: try, known: func() error { return r.link.wrapsTransit(r.work, kek, pad) }}.judge(try())
	if refused {
		return nil, fmt.Errorf("%w: %s", hsm.ErrDevice, err.Error())
	}
	return blob, err
}

// unwrap makes what can be wrapped again.
func (r *rewrapping) unwrap(ctx context.Context, a *algorithm, k hsm.WrappedKey) (object p11.ObjectHandle, err error) {
	kek, pad := r.from.kek(k.Binding.Exportable), r.link.pad.mechanism()
	err = r.session.judgeBlob(ctx, a, func() (err error) {
		object, err = r.link.token.module.ctx.UnwrapKey(r.work, pad, kek, k.Blob, a.transitCopy())
		return check("C_UnwrapKey", err)
	})
	return object, err
}
