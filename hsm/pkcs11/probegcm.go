//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/fips140"
	"crypto/rand"
	"errors"
	"fmt"
	"sort"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// minGCMLimit is the smallest AES-GCM input, in bytes, that a device must accept for AES keys to be offered on it. That size is enough to
// encrypt a data key with an ordinary context.
const minGCMLimit = 1024

const probeMessage = "conclave/v1/probe"

// gcmTrial tests a device's AES-GCM against Go's, with a temporary key that both of them have. Each attempt uses a new session, because a
// refused call may leave its operation active in the session.
type gcmTrial struct {
	*link
	key   p11.ObjectHandle
	block cipher.Block
}

// probeGCM finds out how the device handles the IV of AES-GCM. When the token is first opened, it also measures the largest inputs that the
// device accepts.
func (l *link) probeGCM(w p11.SessionHandle) (err error) {
	t, value := l.token, make([]byte, keySize)
	defer clear(value)
	_, _ = rand.Read(value) // rand.Read never fails
	g := gcmTrial{link: l}
	if g.block, err = aes.NewCipher(value); err != nil {
		return err
	}
	rights := usage(p11.CKA_ENCRYPT, p11.CKA_DECRYPT)
	if g.key, err = l.importSecret(w, masterTemplate(labelTrial, nil, false, p11.CKK_AES).with(rights...), value); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.module.destroyTransit(w, g.key)) }()
	if err := g.findIVRule(); err != nil {
		return err
	}
	if err := g.checkDecryption(nonceSize); err != nil {
		return fmt.Errorf("CKM_AES_GCM does not decrypt with a 12-byte IV: %w", err)
	}
	if l.noLongNonce = g.checkDecryption(hsm.LongNonceSize); isTransient(l.noLongNonce) {
		return l.noLongNonce
	}
	if t.capabilities == nil {
		t.info.GCM, err = g.measure()
		return err
	}
	// The IV's size must not change while the token is open, because callers choose the ciphertext format from the token's Info.
	if before := t.info.GCM.NonceSize(); before != l.iv.size {
		return fmt.Errorf("the IVs of CKM_AES_GCM have changed from %d to %d bytes", before, l.iv.size)
	}
	return nil
}

func (g gcmTrial) findIVRule() error {
	var refusals faults
	for _, g.iv = range ivRules {
		err := g.administrative(g.checkEncryption)
		if err == nil || isTransient(err) {
			return err
		}
		refusals = append(refusals, fmt.Errorf("%s: %w", g.iv.name, err))
	}
	g.iv = ivRules[0] // no rule works, but the remaining tests need one to be set
	return fmt.Errorf("CKM_AES_GCM works with no known kind of IV: %w", refusals)
}

// expectedCiphertext is Go's encryption of probeMessage under the given nonce.
func (g gcmTrial) expectedCiphertext(nonce []byte) (sealed []byte, err error) {
	fips140.WithoutEnforcement(func() { // a known-answer test has to choose its nonce
		var aead cipher.AEAD
		if aead, err = cipher.NewGCMWithNonceSize(g.block, len(nonce)); err == nil {
			sealed = aead.Seal(bytes.Clone(nonce), nonce, []byte(probeMessage), []byte(probeMessage))
		}
	})
	return sealed, err
}

// checkEncryption encrypts the same message twice on the device, with the IV rule that is being tried. Each ciphertext must match Go's for
// the same IV, and the two ciphertexts must differ.
func (g gcmTrial) checkEncryption(w p11.SessionHandle) error {
	var last []byte
	for range 2 {
		got, err := g.encrypt(w, g.key, []byte(probeMessage), []byte(probeMessage), tagSize)
		if err != nil {
			return err
		}
		want, err := g.expectedCiphertext(got[:g.iv.size])
		switch {
		case err != nil:
			return err
		case !bytes.Equal(got, want):
			return errors.New("the ciphertext is wrong")
		case bytes.Equal(got, last):
			return errors.New("the device repeats its IV")
		}
		last = got
	}
	return nil
}

// checkDecryption checks that the device decrypts a ciphertext that Go has made with a nonce of the given size. It also checks that the
// device refuses the ciphertext once its tag is altered, and notes the code of that refusal.
func (g gcmTrial) checkDecryption(nonce int) error {
	sealed, err := g.expectedCiphertext([]byte(probeMessage)[:nonce])
	if err != nil {
		return err
	}
	return g.administrative(func(w p11.SessionHandle) error {
		got, err := g.decrypt(w, g.key, sealed, []byte(probeMessage), nonce, tagSize)
		if err != nil {
			return err
		}
		if string(got) != probeMessage {
			return errWrongAnswer
		}
		sealed[len(sealed)-1] ^= 1
		_, err = g.decrypt(w, g.key, sealed, []byte(probeMessage), nonce, tagSize)
		switch {
		case err == nil:
			return errors.New("the device accepts a wrong tag")
		case classOf(err) == full:
			return err
		case nonce == nonceSize:
			g.wrongTag = codeOf(err)
		}
		return nil
	})
}

// measure finds, by bisection, the largest inputs that the device's AES-GCM accepts. The limits must be known in advance, because a device
// may refuse a large message with an error code that otherwise means a tampered ciphertext or a lost device.
func (g gcmTrial) measure() (hsm.GCM, error) {
	try := func(plaintext, aad int) (err error) {
		for range 2 { // a single failure may be transient
			if err = g.administrative(func(w p11.SessionHandle) error { return g.tryGCMRoundTrip(w, g.key, plaintext, aad) }); err == nil {
				break
			}
		}
		return err
	}
	found := hsm.GCM{LongNonce: g.iv.size == hsm.LongNonceSize}
	if try(hsm.MaxMessage, hsm.MaxAAD) == nil {
		return found, nil
	}
	found.Limit = max(1, sort.Search(hsm.MaxMessage, func(n int) bool { return try(n+1, 0) != nil }))
	found.AADLimit = sort.Search(min(hsm.MaxAAD, found.Limit), func(n int) bool { return try(found.Limit-n-1, n+1) != nil })
	// If the device fails even at the limit that was found, the earlier failures were not caused by size.
	if err := try(found.Limit, 0); err != nil {
		return found, fmt.Errorf("CKM_AES_GCM: %w", err)
	}
	return found, nil
}
