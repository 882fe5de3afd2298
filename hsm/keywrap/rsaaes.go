package keywrap

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"hash"
)

// ephemeralSize is the length in bytes of the AES key between the two layers.
const ephemeralSize = 32

// WrapRSA wraps plaintext (1 to MaxPlaintext bytes) to an RSA public key: RSA-OAEP with SHA-256, MGF1 over SHA-256 and no label, of an
// ephemeral AES-256 key, followed by the plaintext wrapped under that key (Wrap). It is CKM_RSA_AES_KEY_WRAP of PKCS#11 v3.0 §6.1.9 with a
// key of 256 bits, the form in which cloud key managers take keys from outside. ErrInput for what Wrap does not take, or an RSA
// key that is too small for OAEP.
func WrapRSA(public *rsa.PublicKey, plaintext []byte) ([]byte, error) {
	return wrapRSA(sha256.New(), public, plaintext)
}

// WrapRSASHA1 is WrapRSA with SHA-1 in OAEP and in MGF1, for recipients that take nothing else.
func WrapRSASHA1(public *rsa.PublicKey, plaintext []byte) ([]byte, error) {
	return wrapRSA(sha1.New(), public, plaintext)
}

// WrapOAEP encrypts a secret key directly with RSA-OAEP: SHA-256, MGF1 over SHA-256 and no label. ErrInput if the secret does not fit.
func WrapOAEP(public *rsa.PublicKey, secret []byte) ([]byte, error) {
	return encryptOAEP(sha256.New(), public, secret)
}

// WrapOAEPSHA1 is WrapOAEP with SHA-1 in OAEP and in MGF1.
func WrapOAEPSHA1(public *rsa.PublicKey, secret []byte) ([]byte, error) {
	return encryptOAEP(sha1.New(), public, secret)
}

func encryptOAEP(h hash.Hash, public *rsa.PublicKey, secret []byte) ([]byte, error) {
	wrapped, err := rsa.EncryptOAEP(h, rand.Reader, public, secret, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: RSA-OAEP: %w", ErrInput, err)
	}
	return wrapped, nil
}

func wrapRSA(h hash.Hash, public *rsa.PublicKey, plaintext []byte) ([]byte, error) {
	ephemeral := make([]byte, ephemeralSize)
	defer clear(ephemeral)
	if _, err := rand.Read(ephemeral); err != nil {
		return nil, fmt.Errorf("drawing an ephemeral key: %w", err)
	}
	inner, err := Wrap(ephemeral, plaintext)
	if err != nil {
		return nil, err
	}
	outer, err := encryptOAEP(h, public, ephemeral)
	if err != nil {
		return nil, err
	}
	return append(outer, inner...), nil
}

// UnwrapRSA inverts WrapRSA. Every failure is ErrUnwrap, and the inner layer is tried whether or not the outer one opened, so that neither
// text nor clock tells which layer failed (Manger 2001). The caller wipes what it gets.
func UnwrapRSA(private *rsa.PrivateKey, wrapped []byte) ([]byte, error) {
	return unwrapRSA(sha256.New(), private, wrapped)
}

// UnwrapRSASHA1 inverts WrapRSASHA1, and fails as UnwrapRSA does.
func UnwrapRSASHA1(private *rsa.PrivateKey, wrapped []byte) ([]byte, error) {
	return unwrapRSA(sha1.New(), private, wrapped)
}

func unwrapRSA(h hash.Hash, private *rsa.PrivateKey, wrapped []byte) ([]byte, error) {
	size := private.Size()
	if len(wrapped) <= size {
		return nil, ErrUnwrap
	}
	kek := make([]byte, ephemeralSize)
	defer clear(kek)
	if _, err := rand.Read(kek); err != nil { // what the inner layer is tried with if the outer one fails
		return nil, ErrUnwrap
	}
	ephemeral, err := rsa.DecryptOAEP(h, nil, private, wrapped[:size], nil)
	defer clear(ephemeral)
	opened := err == nil && len(ephemeral) == ephemeralSize
	if opened {
		copy(kek, ephemeral)
	}
	plaintext, err := Unwrap(kek, wrapped[size:])
	if err != nil || !opened {
		clear(plaintext)
		return nil, ErrUnwrap
	}
	return plaintext, nil
}
