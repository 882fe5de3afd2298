//go:build cgo && unix

package pkcs11

import (
	"crypto/ecdh"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"fmt"

	p11 "github.com/miekg/pkcs11"
)

// exchangeKey is the node's key agreement key on the device. Normally it is a P-256 key pair. If the device does not reveal the results of
// ECDH, the device holds a seed instead, which is an HMAC key that cannot leave the device. The host then derives the private key from the
// seed for each use, and never stores it.
type exchangeKey struct {
	seed           bool
	secret, public p11.ObjectHandle
}

func exchangeKeyOf(found map[string]p11.ObjectHandle) exchangeKey {
	if seed, there := found["exchange seed"]; there {
		return exchangeKey{seed: true, secret: seed}
	}
	return exchangeKey{secret: found["exchange"], public: found["exchange, public"]}
}

// derivePrivateKey derives the node's P-256 private key from the seed, with the counter-mode KDF of SP 800-108. About one result in 2^32 is
// not a valid scalar, so the KDF's context is a candidate number, which is incremented until the result is valid. The KDF's input must
// never change, because that would change the keys of existing nodes.
func (e exchangeKey) derivePrivateKey(m *module, w p11.SessionHandle) (*ecdh.PrivateKey, error) {
	for candidate := range 4 {
		input := fmt.Appendf(nil, "\x00\x00\x00\x01conclave/v1/exchange-key\x00%d\x00\x00\x01\x00", candidate)
		scalar, err := m.hmac(w, p11.CKM_SHA256_HMAC, e.secret, input, macSize)
		if err != nil {
			return nil, fmt.Errorf("CKM_SHA256_HMAC: %w", err)
		}
		key, err := ecdh.P256().NewPrivateKey(scalar)
		clear(scalar)
		if err == nil {
			return key, nil
		}
	}
	return nil, errors.New("CKM_SHA256_HMAC returns no valid P-256 scalar")
}

func (e exchangeKey) publicKey(m *module, w p11.SessionHandle) (*ecdh.PublicKey, error) {
	if e.seed {
		key, err := e.derivePrivateKey(m, w)
		if err != nil {
			return nil, err
		}
		return key.PublicKey(), nil
	}
	point, err := readPoint(m, w, e.public, p256.point())
	if err != nil {
		return nil, err
	}
	return ecdh.P256().NewPublicKey(point)
}

func (e exchangeKey) agree(m *module, w p11.SessionHandle, remote *ecdh.PublicKey) ([]byte, error) {
	if !e.seed {
		return m.derive(w, e.secret, remote.Bytes())
	}
	key, err := e.derivePrivateKey(m, w)
	if err != nil {
		return nil, err
	}
	return key.ECDH(remote)
}

// selfTest checks that the device protects the key, and that ECDH with the key gives the same shared secret as Go's implementation.
func (e exchangeKey) selfTest(m *module, w p11.SessionHandle) error {
	if err := m.isRestricted(w, e.secret); err != nil {
		return err
	}
	public, err := e.publicKey(m, w)
	if err != nil {
		return err
	}
	peer, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	want, err := peer.ECDH(public)
	if err != nil {
		return err
	}
	got, err := e.agree(m, w, peer.PublicKey())
	if err == nil && !hmac.Equal(got, want) {
		return errors.New("the shared secret is wrong")
	}
	return err
}
