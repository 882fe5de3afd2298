//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
)

// keyWrap is a mechanism that may be AES key wrap with padding (RFC 5649).
type keyWrap struct {
	number uint
	name   string
}

// keyWraps are the numbers under which devices have RFC 5649, the standard's first. None of them says so reliably: CKM_AES_KEY_WRAP_PAD is
// RFC 5649 in SoftHSM and RFC 3394 over PKCS#7 padding in NSS, and a vendor's number is another vendor's anything. So the first counts that
// gives known answers.
var keyWraps = []keyWrap{
	{0x210B, "CKM_AES_KEY_WRAP_KWP"}, // PKCS#11 3.1
	{p11.CKM_AES_KEY_WRAP_PAD, "CKM_AES_KEY_WRAP_PAD"},
	{0x80000171, "CKM_AES_KWP"},                        // Thales Luna
	{0x8000216F, "CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD"}, // AWS CloudHSM
}

func (k keyWrap) String() string { return k.name }

func (k keyWrap) mechanism() []*p11.Mechanism { return mechanism(k.number) }

// only allows a key this mechanism and no other.
func (k keyWrap) only() *p11.Attribute { return mechanisms(k.number) }

// labelTrial is of keys that live for one test of the device.
const labelTrial = "conclave-trial"

// learn finds out how the device takes secret keys, which mechanism is RFC 5649, and how its AES-GCM works.
// It comes before anything else is done on the link.
func (l *link) learn() error {
	return l.administrative(func(w p11.SessionHandle) error {
		if err := l.learnImport(w); err != nil {
			return err
		}
		var refusals faults
		for _, candidate := range keyWraps {
			err := l.isRFC5649(w, candidate)
			if err == nil {
				l.pad = candidate
				return l.probeGCM(w)
			}
			if isTransient(err) {
				return err
			}
			refusals = append(refusals, fmt.Errorf("%s (%#x): %w", candidate, candidate.number, err))
		}
		return fmt.Errorf("no mechanism is RFC 5649, AES key wrap with padding: %w", refusals)
	})
}

// isRFC5649 has the device unwrap what Go wrapped, and wrap it again: RFC 5649 has one answer.
func (l *link) isRFC5649(w p11.SessionHandle, candidate keyWrap) (err error) {
	a, err := lookup(hsm.AES256GCM)
	if err != nil {
		return err
	}
	secrets := make([]byte, 2*keySize)
	defer clear(secrets)
	if _, err := rand.Read(secrets); err != nil {
		return err
	}
	kek := secrets[:keySize]
	want, err := keywrap.Wrap(kek, secrets[keySize:])
	if err != nil {
		return err
	}
	m := l.token.module
	handle, err := l.importSecret(w, masterTemplate(labelTrial, nil, false, p11.CKK_AES).with(usage(p11.CKA_WRAP, p11.CKA_UNWRAP).with(candidate.only())...), kek)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.destroyTransit(w, handle)) }()
	object, err := m.ctx.UnwrapKey(w, candidate.mechanism(), handle, want, a.transitCopy())
	if err != nil {
		return check("C_UnwrapKey", err)
	}
	defer func() { err = errors.Join(err, m.destroyTransit(w, object)) }()
	got, err := m.wrap(w, candidate.number, handle, object)
	if err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return errors.New("the wrapped key differs from RFC 5649")
	}
	return nil
}
