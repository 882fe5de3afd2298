//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"crypto/aes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"errors"
	"fmt"
	"hash"
	"math/big"
	"slices"
	"strings"

	p11 "github.com/miekg/pkcs11"
)

const (
	// sealerTag starts every blob that a Sealer makes. It is followed by the scheme's id, the IV if the scheme has one, and the ciphertext.
	sealerTag         = "pk11"
	minSealingRSABits = 2048
)

// sealingScheme is one way to encrypt a keystore's secret.
type sealingScheme struct {
	id                 byte // identifies the scheme in stored blobs
	name               string
	keyType, mechanism uint
	ivSize             int
	// For RSA-OAEP only:
	hash        func() hash.Hash
	digest, mgf uint
}

// sealingSchemes lists the ways to encrypt a keystore's secret, in the order in which they are tried. CBC comes before GCM, because devices
// differ on who chooses a GCM IV, but not a CBC IV. The blob needs no authentication of its own, because the keystore verifies the
// decrypted secret. SHA-1 is allowed because OAEP does not rely on collision resistance, and some devices have no other hash.
var sealingSchemes = []sealingScheme{
	{1, "RSA-OAEP with SHA-256", p11.CKK_RSA, p11.CKM_RSA_PKCS_OAEP, 0, sha256.New, p11.CKM_SHA256, p11.CKG_MGF1_SHA256},
	{2, "RSA-OAEP with SHA-512", p11.CKK_RSA, p11.CKM_RSA_PKCS_OAEP, 0, sha512.New, p11.CKM_SHA512, p11.CKG_MGF1_SHA512},
	{3, "RSA-OAEP with SHA-1", p11.CKK_RSA, p11.CKM_RSA_PKCS_OAEP, 0, sha1.New, p11.CKM_SHA_1, p11.CKG_MGF1_SHA1},
	{id: 4, name: "AES-CBC", keyType: p11.CKK_AES, mechanism: p11.CKM_AES_CBC, ivSize: aes.BlockSize},
	{id: 5, name: "AES-CBC with padding", keyType: p11.CKK_AES, mechanism: p11.CKM_AES_CBC_PAD, ivSize: aes.BlockSize},
	{id: 6, name: "AES-GCM", keyType: p11.CKK_AES, mechanism: p11.CKM_AES_GCM, ivSize: 12},
}

func (s sealingScheme) prefix() []byte { return append([]byte(sealerTag), s.id) }

// with returns the scheme's PKCS #11 mechanism, with its parameters set for the given IV. The caller must call free after the operation.
func (s sealingScheme) with(iv []byte) (mechanism []*p11.Mechanism, free func()) {
	switch s.mechanism {
	case p11.CKM_RSA_PKCS_OAEP:
		return []*p11.Mechanism{p11.NewMechanism(s.mechanism, p11.NewOAEPParams(s.digest, s.mgf, p11.CKZ_DATA_SPECIFIED, nil))}, func() {}
	case p11.CKM_AES_GCM:
		params := p11.NewGCMParams(iv, s.prefix(), 128)
		return []*p11.Mechanism{p11.NewMechanism(s.mechanism, params)}, params.Free
	}
	return []*p11.Mechanism{p11.NewMechanism(s.mechanism, iv)}, func() {}
}

// Seal encrypts a 32-byte secret. It tries the schemes in order, and uses the first whose result the device can decrypt again. The returned
// name describes the token.
func (s Sealer) Seal(secret []byte) (blob []byte, name string, err error) {
	r, err := s.run(sealingKey.seal, secret)
	return r.output, r.device, err
}

// Unseal decrypts a blob that Seal has made. If the device holds a different AES key than at that time, Unseal may return wrong bytes
// instead of an error. The caller must wipe the result.
func (s Sealer) Unseal(blob []byte) ([]byte, error) {
	for _, scheme := range sealingSchemes {
		if sealed, found := bytes.CutPrefix(blob, scheme.prefix()); found && len(sealed) > scheme.ivSize {
			r, err := s.run(func(k sealingKey, sealed []byte) ([]byte, error) {
				return repeated(k.ctx.load, func() ([]byte, error) { return scheme.decrypt(k, sealed) })
			}, sealed)
			return r.output, err
		}
	}
	return nil, errors.New("the secret was not sealed by a PKCS #11 token")
}

func (k sealingKey) seal(secret []byte) ([]byte, error) {
	sensitive, extractable := k.attribute(k.handle, p11.CKA_SENSITIVE), k.attribute(k.handle, p11.CKA_EXTRACTABLE)
	if len(sensitive) != 1 || sensitive[0] == 0 || !bytes.Equal(extractable, []byte{0}) {
		return nil, errors.New("the key could leave the device; generate one with CKA_SENSITIVE true and CKA_EXTRACTABLE false")
	}
	var failures []string
	for _, scheme := range sealingSchemes {
		if scheme.keyType != k.keyType {
			continue
		}
		sealed, err := repeated(k.ctx.load, func() ([]byte, error) { return scheme.roundTrip(k, secret) })
		if err == nil {
			return append(scheme.prefix(), sealed...), nil
		}
		failures = append(failures, scheme.name+": "+err.Error())
	}
	return nil, fmt.Errorf("no supported mechanism works with the key: %s", strings.Join(failures, "; "))
}

// roundTrip encrypts secret, and verifies that the device decrypts the result.
func (s sealingScheme) roundTrip(k sealingKey, secret []byte) ([]byte, error) {
	sealed, err := s.encrypt(k, secret)
	if err != nil {
		return nil, err
	}
	returned, err := s.decrypt(k, sealed)
	defer clear(returned)
	if err == nil && subtle.ConstantTimeCompare(returned, secret) != 1 {
		err = errors.New("decryption returned different bytes")
	}
	return sealed, err
}

func (s sealingScheme) encrypt(k sealingKey, secret []byte) ([]byte, error) {
	if s.keyType == p11.CKK_RSA { // RSA encryption is done on the host, because many devices can only decrypt
		public, err := k.publicKey()
		if err != nil {
			return nil, err
		}
		return rsa.EncryptOAEP(s.hash(), rand.Reader, public, secret, nil)
	}
	iv := make([]byte, s.ivSize)
	if _, err := rand.Read(iv); err != nil {
		return nil, err
	}
	mechanism, free := s.with(iv)
	defer free()
	if err := k.ctx.EncryptInit(k.session, mechanism, k.handle); err != nil {
		return nil, check("C_EncryptInit", err)
	}
	ciphertext, err := k.ctx.Encrypt(k.session, secret)
	return slices.Concat(iv, ciphertext), check("C_Encrypt", err)
}

func (s sealingScheme) decrypt(k sealingKey, sealed []byte) ([]byte, error) {
	if s.keyType != k.keyType {
		return nil, fmt.Errorf("the secret was sealed with %s, and this key has another type", s.name)
	}
	mechanism, free := s.with(sealed[:s.ivSize])
	defer free()
	if err := k.ctx.DecryptInit(k.session, mechanism, k.handle); err != nil {
		return nil, check("C_DecryptInit", err)
	}
	secret, err := k.ctx.Decrypt(k.session, sealed[s.ivSize:])
	return secret, check("C_Decrypt", err)
}

// publicKey reads the RSA public key of the sealing key. It tries the private key object first. PKCS #11 makes the public exponent optional
// there, so it falls back to the public key object with the same CKA_ID.
func (k sealingKey) publicKey() (*rsa.PublicKey, error) {
	others, err := k.search(p11.CKO_PUBLIC_KEY, p11.NewAttribute(p11.CKA_ID, k.attribute(k.handle, p11.CKA_ID)))
	for _, object := range append([]p11.ObjectHandle{k.handle}, others...) {
		n := new(big.Int).SetBytes(k.attribute(object, p11.CKA_MODULUS))
		e := new(big.Int).SetBytes(k.attribute(object, p11.CKA_PUBLIC_EXPONENT))
		if n.Sign() == 0 || e.Sign() == 0 || e.BitLen() > 31 {
			continue
		}
		if n.BitLen() < minSealingRSABits {
			return nil, fmt.Errorf("the key has %d bits, and at least %d are needed", n.BitLen(), minSealingRSABits)
		}
		return &rsa.PublicKey{N: n, E: int(e.Int64())}, nil
	}
	return nil, errors.Join(errors.New("the token does not report the public key"), err)
}
