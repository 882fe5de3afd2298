//go:build cgo && unix

package pkcs11

import (
	"context"
	"crypto/rsa"
	"errors"
	"fmt"
	"math/big"
	"slices"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
)

// A key that is unwrapped with a master key can never be wrapped again; the device enforces that. An export therefore needs one more
// object, the outbound key. It is a second copy of wrap-export, the master key that wraps exportable keys. The outbound key can only
// unwrap, and the keys that it unwraps can be wrapped again but not read. The master key for non-exportable keys has no such copy, so even
// a caller who is logged in to the device cannot extract those keys.

var _ keyuse.Exporter = (*Token)(nil)

const nameOutbound = "the outbound key"

// outboundTag returns the CKA_ID of the outbound key, given the CKA_ID of its master. The outbound key has the same label as the master key
// wrap-export, and differs in this id. An older release that has no exports therefore takes the outbound key for a leftover of another
// master, and removes it.
func outboundTag(tag []byte) []byte { return slices.Concat(tag, []byte("outbound")) }

func (s *session) createOutboundKey(m *hsm.Master, tag []byte, keep bool) error {
	opening, release := nested(p11.CKA_UNWRAP_TEMPLATE, rewrapTemplate())
	defer release()
	t := masterTemplate(labelExport, outboundTag(tag), keep, p11.CKK_AES).with(usage(p11.CKA_UNWRAP)...).with(s.link.pad.only(), opening)
	if keep {
		if err := s.token.step("create " + labelExport); err != nil {
			return err
		}
	}
	err := s.own(func(w p11.SessionHandle) (err error) {
		s.outbound, err = s.link.importSecret(w, t, m.WrapExport)
		return err
	})
	if err != nil {
		return fmt.Errorf("importing %s: %w", nameOutbound, err)
	}
	return nil
}

// loadOutboundKey sets s.outbound to the outbound key that is stored on the device with the master, if there is such a key.
func (s *session) loadOutboundKey(h p11.SessionHandle, tag []byte) error {
	found, err := s.token.module.search(h, masterSearch(labelExport).with(attr(p11.CKA_ID, outboundTag(tag))))
	if err == nil && len(found) == 1 {
		s.outbound = found[0]
	}
	return err
}

// Export implements keyuse.Exporter.
func (t *Token) Export(ctx context.Context, k hsm.WrappedKey, to hsm.Recipient) ([]byte, error) {
	s, err := t.enter(ctx, "export")
	if err != nil {
		return nil, err
	}
	defer s.End()
	if !k.Binding.Exportable {
		return nil, hsm.ErrNotExportable
	}
	a, err := t.usable(k.Binding.Algorithm)
	if err != nil {
		return nil, err
	}
	hash, err := s.exportHash(a, to)
	if err != nil {
		return nil, err
	}
	// The key is first opened as for ordinary use, so that material which is not a valid key of its algorithm is not exported.
	r, err := s.unwrapKey(ctx, a, k)
	if err != nil {
		return nil, s.link.fault(err)
	}
	r.release()
	var wrapped []byte
	// Closing this short-lived session destroys the export's temporary objects, whether or not the export succeeds.
	err = s.link.administrative(func(w p11.SessionHandle) error {
		return s.link.retryWithEviction(w, func(w p11.SessionHandle) (err error) {
			wrapped, err = s.wrapForRecipient(w, a, k.Blob, exportWrapping{to.RSA(), hash, to.Form().IsDirectOAEP()})
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("exporting: %w", s.link.fault(err))
	}
	return wrapped, nil
}

// exportHash returns the OAEP hash to use for the wrapping form that the recipient asks for. It returns hsm.ErrUnsupported if this session
// cannot export in that form.
func (s *session) exportHash(a *algorithm, to hsm.Recipient) (hash oaepHash, err error) {
	form := to.Form()
	if form == "" {
		return hash, fmt.Errorf("%w: no recipient", hsm.ErrInput)
	}
	if err := to.Takes(a.id); err != nil {
		return hash, err
	}
	formOf := oaepHash.formWithAES
	if form.IsDirectOAEP() {
		formOf = oaepHash.direct
	}
	if hash, err = s.token.oaep.out.findAmong(formOf, form); err == nil && s.outbound == 0 {
		err = errors.New("an earlier release stored its master key, so it exports only after the node was sealed and unsealed again")
	}
	if err != nil {
		return hash, fmt.Errorf("%w: exporting from %s: %w", hsm.ErrUnsupported, s.token.info.Model, err)
	}
	return hash, nil
}

// exportWrapping describes how an exported key is wrapped.
type exportWrapping struct {
	public *rsa.PublicKey
	oaep   oaepHash
	direct bool // OAEP encrypts the key itself, without a temporary AES key
}

// wrapForRecipient exports a key inside the device. It unwraps blob, which is wrapped under the master key wrap-export, and wraps the key
// again for the recipient's public key.
func (s *session) wrapForRecipient(w p11.SessionHandle, a *algorithm, blob []byte, to exportWrapping) (wrapped []byte, err error) {
	m, pad := s.token.module, s.link.pad
	var object, recipient, kek p11.ObjectHandle
	defer func() { err = errors.Join(err, m.destroyTransit(w, object, recipient, kek)) }()
	made := func(call string, into *p11.ObjectHandle, create func() (p11.ObjectHandle, error)) error {
		o, err := create()
		if err == nil { // after a failed call, the returned handle may hold any value
			*into = o
		}
		return check(call, err)
	}
	err = made("C_UnwrapKey", &object, func() (p11.ObjectHandle, error) {
		return m.ctx.UnwrapKey(w, pad.mechanism(), s.outbound, blob, a.passingCopy())
	})
	if err != nil {
		return nil, err
	}
	err = made("C_CreateObject", &recipient, func() (p11.ObjectHandle, error) { return m.ctx.CreateObject(w, recipientTemplate(to.public)) })
	if err != nil {
		return nil, err
	}
	underOAEP, inner := object, []byte(nil)
	if !to.direct {
		err = made("C_GenerateKey", &kek, func() (p11.ObjectHandle, error) {
			return m.ctx.GenerateKey(w, mechanism(p11.CKM_AES_KEY_GEN), temporaryTemplate(pad))
		})
		if err != nil {
			return nil, err
		}
		if inner, err = m.wrap(w, pad.number, kek, object); err != nil {
			return nil, err
		}
		underOAEP = kek
	}
	outer, err := m.ctx.WrapKey(w, to.oaep.mechanism(), recipient, underOAEP)
	if err != nil {
		return nil, check("C_WrapKey", err)
	}
	return append(outer, inner...), nil
}

// recipientTemplate returns the template of the recipient's public key. It sets CKA_PRIVATE, because some devices demand that attribute on
// public keys and no device refuses it.
func recipientTemplate(public *rsa.PublicKey) template {
	return template{
		attr(p11.CKA_CLASS, p11.CKO_PUBLIC_KEY), attr(p11.CKA_KEY_TYPE, p11.CKK_RSA), attr(p11.CKA_TOKEN, false), attr(p11.CKA_PRIVATE, true),
		attr(p11.CKA_WRAP, true), attr(p11.CKA_MODULUS, public.N.Bytes()), attr(p11.CKA_PUBLIC_EXPONENT, big.NewInt(int64(public.E)).Bytes()),
	}
}

// temporaryTemplate returns the template of an export's temporary AES key. That key wraps the exported key, and is itself wrapped with
// RSA-OAEP. The template allows no other use.
func temporaryTemplate(pad keyWrap) template {
	return template{
		attr(p11.CKA_CLASS, p11.CKO_SECRET_KEY), attr(p11.CKA_KEY_TYPE, p11.CKK_AES), attr(p11.CKA_VALUE_LEN, keySize),
		attr(p11.CKA_TOKEN, false), attr(p11.CKA_PRIVATE, true), pad.only(),
	}.with(rewrapTemplate()...).with(usage(p11.CKA_WRAP)...)
}
