package hd

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/hsm/k256"
)

// pkcs8Prefix is everything before the scalar in a PKCS #8 key on secp256k1 without a public key (RFC 5958, RFC 5915).
const pkcs8Prefix = "\x30\x3e\x02\x01\x00\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x0a" +
	"\x04\x27\x30\x25\x02\x01\x01\x04\x20"

// PKCS8 encodes a raw private key for import. The caller wipes the result.
func PKCS8(scalar []byte) ([]byte, error) {
	key, err := k256.NewPrivateKey(scalar)
	if err != nil {
		return nil, fmt.Errorf("%w: a private key is a number of 32 bytes, from 1 to the order of secp256k1", ErrInvalid)
	}
	key.Wipe()
	return slices.Concat([]byte(pkcs8Prefix), scalar), nil
}

// Secret is an account together with its private key, during an offline recovery.
type Secret struct {
	*Account
	private *k256.PrivateKey
}

// WithSecret checks that a scalar is the account's private key. The caller wipes the scalar and the result.
func (a *Account) WithSecret(scalar []byte) (Secret, error) {
	key, err := k256.NewPrivateKey(scalar)
	if err != nil {
		return Secret{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if !bytes.Equal(key.CompressedPublicKey(), a.key.SerializeCompressed()) {
		key.Wipe()
		return Secret{}, fmt.Errorf("%w: the private key does not belong to the wallet", ErrInvalid)
	}
	return Secret{a, key}, nil
}

// Wipe overwrites the private key.
func (s Secret) Wipe() { s.private.Wipe() }

// ExtendedPrivate returns the xprv of an HD account, with the given version.
func (s Secret) ExtendedPrivate(v Version) string {
	scalar := s.private.Bytes()
	defer clear(scalar)
	return s.extended(v, scalar, true).String()
}

// Scalar returns the 32-byte private key of one of the account's addresses. The caller wipes it.
func (s Secret) Scalar(c Child) ([]byte, error) {
	child, _, err := s.private.Derive(s.chainCode, c.Path)
	if err != nil {
		return nil, err
	}
	defer child.Wipe()
	return child.Bytes(), nil
}

// Recover checks the account's private key, and returns its xprv if it is HD. It calls each with the key at every path, or else with that
// of the first address, and wipes that key afterwards. The caller wipes private.
func (a *Account) Recover(private []byte, paths []Path, each func(c Child, scalar []byte)) (xprv string, _ error) {
	secret, err := a.WithSecret(private)
	if err != nil {
		return "", err
	}
	defer secret.Wipe()
	if !a.HD() || len(paths) == 0 {
		first, err := a.Child("")
		if err != nil {
			return "", err
		}
		paths = []Path{first.Path}
	}
	for _, path := range paths {
		child, err := secret.At(path)
		if err != nil {
			return "", err
		}
		scalar, err := secret.Scalar(child)
		if err != nil {
			return "", err
		}
		each(child, scalar)
		clear(scalar)
	}
	if a.HD() {
		xprv = secret.ExtendedPrivate(XPrv)
	}
	return xprv, nil
}
