//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"fmt"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// ivSource says whether the caller or the device generates the IV of an AES-GCM encryption, and how the caller gets it.
type ivSource uint8

const (
	ivFromCaller   ivSource = iota
	ivInParameters          // the caller passes zeros, which the device overwrites
	ivAppended              // the caller passes no IV, and the device appends its IV after the tag
)

// ivRule describes one way in which devices handle the IV of an AES-GCM encryption. Decryption does not vary: the caller always passes the
// IV.
type ivRule struct {
	name   string
	source ivSource
	size   int // the IV's length in bytes
	bits   int // the value to pass as ulIvBits in the GCM parameters
}

// ivRules lists the known ways of handling the IV, in the order in which they are tried on a device. The 16-byte IV comes last, because it
// needs a ciphertext format of its own.
var ivRules = []ivRule{
	{"12 bytes, chosen by the caller", ivFromCaller, nonceSize, 96},
	{"12 bytes, written to the parameters by the device", ivInParameters, nonceSize, 96}, // AWS CloudHSM
	{"12 bytes, appended by the device", ivAppended, nonceSize, 96},                      // Luna in FIPS mode, from firmware 7.9.3
	{"16 bytes, appended by the device", ivAppended, hsm.LongNonceSize, 0},               // Luna in FIPS mode
}

// encrypt encrypts with AES-GCM, and returns nonce ‖ ciphertext ‖ tag. The argument tag is the tag's length in bytes. The nonce always
// comes from the device's random generator, even if the host has to pass it as a parameter (SP 800-38D §8.2.2).
func (l *link) encrypt(w p11.SessionHandle, key p11.ObjectHandle, plaintext, aad []byte, tag int) ([]byte, error) {
	m, size := l.token.module, l.iv.size+len(plaintext)+tag
	nonce := make([]byte, l.iv.size, size+hsm.LongNonceSize)
	p, want := gcmParameters{iv: nonce, ivBits: l.iv.bits, aad: aad, tag: tag}, size
	switch l.iv.source {
	case ivFromCaller:
		if err := m.random(w, nonce); err != nil {
			return nil, err
		}
	case ivAppended:
		p.iv, want = nil, size+len(nonce)
	}
	out, err := repeated(m.overload, func() ([]byte, error) {
		if l.iv.source == ivInParameters {
			clear(nonce) // a failed try may have left its IV there
		}
		return m.gcmWith(false, w, key, p, plaintext, nonce)
	})
	if err != nil {
		return nil, err
	}
	if len(out) != want {
		return nil, fmt.Errorf("%w: CKM_AES_GCM returned %d bytes instead of %d", hsm.ErrDevice, len(out)-len(nonce), want-len(nonce))
	}
	copy(nonce, out[size:])
	// If a device's policy changes, it may stop generating the IV and use the zeros that were passed as a placeholder. Two ciphertexts with
	// the same IV would reveal GCM's authentication key.
	if bytes.Count(nonce, []byte{0}) == len(nonce) {
		return nil, fmt.Errorf("%w: CKM_AES_GCM: the device did not generate an IV", hsm.ErrDevice)
	}
	return out[:size], nil
}

// decrypt decrypts sealed, which is nonce ‖ ciphertext ‖ tag. The arguments nonce and tag are lengths in bytes. The caller must have
// checked that sealed is long enough for both. It is for the device's tests; a ciphertext that may be forged goes to decryptAndJudge.
func (l *link) decrypt(w p11.SessionHandle, key p11.ObjectHandle, sealed, aad []byte, nonce, tag int) ([]byte, error) {
	return repeated(l.token.module.overload, func() ([]byte, error) { return l.decryptOnce(w, key, sealed, aad, nonce, tag) })
}

func (l *link) decryptOnce(w p11.SessionHandle, key p11.ObjectHandle, sealed, aad []byte, nonce, tag int) ([]byte, error) {
	p := gcmParameters{iv: sealed[:nonce], ivBits: 8 * nonce, aad: aad, tag: tag}
	out := make([]byte, 0, len(sealed)-nonce) // the device may want room for the tag too
	plaintext, err := l.token.module.gcmWith(true, w, key, p, sealed[nonce:], out)
	if want := len(sealed) - nonce - tag; err == nil && len(plaintext) != want {
		clear(plaintext)
		return nil, fmt.Errorf("CKM_AES_GCM decrypted %d bytes instead of %d", len(plaintext), want)
	}
	return plaintext, err
}

// tryGCMRoundTrip checks that the device can encrypt and decrypt a message with the given sizes of plaintext and associated data.
func (l *link) tryGCMRoundTrip(w p11.SessionHandle, key p11.ObjectHandle, plaintext, aad int) error {
	zeros := make([]byte, max(plaintext, aad))
	sealed, err := l.encrypt(w, key, zeros[:plaintext], zeros[:aad], tagSize)
	if err == nil {
		_, err = l.decrypt(w, key, sealed, zeros[:aad], l.iv.size, tagSize)
	}
	return err
}

// describeGCMLimits states the device's limits for an error message.
func (t *Token) describeGCMLimits() string {
	return fmt.Sprintf("CKM_AES_GCM on %s accepts at most %d bytes, including up to %d bytes of context",
		t.info.Model, t.info.GCM.Limit, t.info.GCM.AADLimit)
}
