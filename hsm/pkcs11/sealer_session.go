//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	p11 "github.com/miekg/pkcs11"
)

// sealingKey is a Sealer's key in an open session.
type sealingKey struct {
	ctx     binding
	session p11.SessionHandle
	handle  p11.ObjectHandle
	keyType uint
}

// sealerResult holds the output of an encryption or decryption, and a description of the token that performed it.
type sealerResult struct {
	output []byte
	device string
}

// run opens the Sealer's key, and calls operation with the key and input. If the PKCS #11 module hangs, run stops waiting and returns an
// error.
func (s Sealer) run(operation func(sealingKey, []byte) ([]byte, error), input []byte) (r sealerResult, err error) {
	if err := s.Options.validate(); err != nil {
		return r, err
	}
	var pin []byte
	if s.PIN != nil {
		if pin, err = s.PIN(); err != nil {
			return r, err
		}
		defer clear(pin)
	}
	r, err = patiently(s.Options, "using the key", [][]byte{pin, input}, func(waiting *starting, copies [][]byte) (sealerResult, error) {
		return s.inSession(waiting, copies[0], func(k sealingKey) ([]byte, error) { return operation(k, copies[1]) })
	}, func(late sealerResult) { clear(late.output) })
	if err != nil {
		return r, fmt.Errorf("key %q on the PKCS #11 token with %s: %w", s.Key, s.Options.name(), err)
	}
	return r, nil
}

// inSession opens a session, logs in, finds the Sealer's key and passes it to the function use. Errors during the cleanup are ignored,
// because they must not keep a node from starting once it has its keystore's secret.
func (s Sealer) inSession(waiting *starting, pin []byte, use func(sealingKey) ([]byte, error)) (r sealerResult, err error) {
	m, err := s.acquire()
	if err != nil {
		return r, err
	}
	defer func() { _ = m.release() }()
	slot, err := m.find(s.Options)
	if err != nil {
		return r, err
	}
	k := sealingKey{ctx: m.ctx}
	if k.session, err = m.ctx.OpenSession(slot.id, p11.CKF_SERIAL_SESSION); err != nil {
		return r, check("C_OpenSession", err)
	}
	defer func() { _ = m.ctx.CloseSession(k.session) }()
	if pin != nil {
		if err := mayTry(slot.token.Flags, s.Options.Careful); err != nil {
			return r, err
		}
		if err := m.firstLogin(s.Options, waiting, slot, k.session, p11.CKU_USER, pin); err != nil {
			return r, err
		}
		defer func() { _ = m.ctx.Logout(k.session) }()
	}
	if err := k.locate(s.Key); err != nil {
		if pin == nil && slot.token.Flags&p11.CKF_LOGIN_REQUIRED != 0 {
			err = fmt.Errorf("%w; the token requires a login, and no PIN is configured", err)
		}
		return r, err
	}
	r.device = "PKCS #11 (" + trim(slot.token.Model) + ")"
	r.output, err = use(k)
	return r, err
}

func (s Sealer) acquire() (*module, error) {
	// If the path cannot be resolved, the call of acquire below reports the error.
	if path, err := filepath.EvalSymlinks(s.Options.Module); err == nil {
		modules.mu.Lock()
		delete(reserved, path)
		if s.Parameters != "" {
			reserved[path] = s.Parameters
		}
		modules.mu.Unlock()
	}
	return acquire(s.Options)
}

// locate finds the RSA private key or AES key with the given label. It fails unless there is exactly one such key.
func (k *sealingKey) locate(label string) error {
	var matches int
	// A failed search is reported only if there is no single match, because a module without secret keys may reject a search for them.
	var failures error
	for _, kind := range []struct{ class, keyType uint }{{p11.CKO_PRIVATE_KEY, p11.CKK_RSA}, {p11.CKO_SECRET_KEY, p11.CKK_AES}} {
		found, err := k.search(kind.class, p11.NewAttribute(p11.CKA_LABEL, label))
		failures = errors.Join(failures, err)
		for _, handle := range found {
			if bytes.Equal(k.attribute(handle, p11.CKA_KEY_TYPE), p11.NewAttribute(p11.CKA_KEY_TYPE, kind.keyType).Value) {
				k.handle, k.keyType = handle, kind.keyType
				matches++
			}
		}
	}
	if matches != 1 {
		return errors.Join(fmt.Errorf("found %d RSA private keys or AES keys with this label, and exactly one is needed", matches), failures)
	}
	return nil
}

func (k sealingKey) search(class uint, by *p11.Attribute) ([]p11.ObjectHandle, error) {
	const limit = 16 // more than one match is an error anyway
	if err := k.ctx.FindObjectsInit(k.session, []*p11.Attribute{p11.NewAttribute(p11.CKA_CLASS, class), by}); err != nil {
		return nil, check("C_FindObjectsInit", err)
	}
	found, _, err := k.ctx.FindObjects(k.session, limit)
	return found, errors.Join(check("C_FindObjects", err), check("C_FindObjectsFinal", k.ctx.FindObjectsFinal(k.session)))
}

// attribute returns the value of an object's attribute, or nil if the module does not report it.
func (k sealingKey) attribute(object p11.ObjectHandle, kind uint) []byte {
	values, err := k.ctx.GetAttributeValue(k.session, object, []*p11.Attribute{p11.NewAttribute(kind, nil)})
	if err != nil || len(values) != 1 {
		return nil
	}
	return values[0].Value
}
