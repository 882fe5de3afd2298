package soft

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/mlkem"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/asn1"
	"fmt"

	"github.com/cloudflare/circl/sign/mldsa/mldsa44"
	"github.com/cloudflare/circl/sign/mldsa/mldsa65"
	"github.com/cloudflare/circl/sign/mldsa/mldsa87"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
)

// algorithm is how the keys of one are drawn, encoded and opened: a row is all that a new one needs here. Its keys are raw secrets, RSA pairs, or pairs whose
// secret half is a seed: a scalar on a Weierstrass curve, else the bytes that the standard expands.
type algorithm struct {
	secret int // bytes of a raw secret: a multiple of eight, so that a device that fills before it wraps does not change it
	rsa    int // bits of a modulus
	seed   int // bytes of a seed

	// Of a seed: how PKCS#8 has it, in an ECPrivateKey on a named curve, or behind a constant. All fields have a fixed length then, so the constant is the
	// strictest parser: version 0, no attributes, no public key.
	curve  asn1.ObjectIdentifier
	prefix string
	// public derives the public key in the form of hsm.MarshalPublicKey. errMaterial if the seed is no secret: a scalar outside [1, n-1].
	public func(seed []byte) ([]byte, error)

	// open makes a usable key of a secret, which it may take and wipe, or of a seed that is known to belong to public. Not of RSA.
	open func(alg hsm.Algorithm, secret, public []byte, r *region) (wiper, error)
}

var algorithms = map[hsm.Algorithm]algorithm{
	hsm.AES128GCM:      {secret: 16, open: openCipher},
	hsm.AES256GCM:      {secret: 32, open: openCipher},
	hsm.HMACSHA256:     {secret: 32, open: openMAC(sha256.New)}, // keys have the length of the hash (RFC 2104 §3)
	hsm.HMACSHA384:     {secret: 48, open: openMAC(sha512.New384)},
	hsm.HMACSHA512:     {secret: 64, open: openMAC(sha512.New)},
	hsm.ECDSAP256:      {seed: 32, curve: oidP256, public: publicNIST(elliptic.P256()), open: openECDSA(elliptic.P256())},
	hsm.ECDSAP384:      {seed: 48, curve: oidP384, public: publicNIST(elliptic.P384()), open: openECDSA(elliptic.P384())},
	hsm.ECDSAP521:      {seed: 66, curve: oidP521, public: publicNIST(elliptic.P521()), open: openECDSA(elliptic.P521())},
	hsm.ECDSASecp256k1: {seed: 32, curve: oidSecp256k1, public: publicSecp256k1, open: openSecp256k1},
	hsm.BIP32Secp256k1: {seed: 32, curve: oidSecp256k1, public: publicSecp256k1, open: openSecp256k1},
	hsm.ECDHP256:       {seed: 32, curve: oidP256, public: publicNIST(elliptic.P256()), open: openAgreement(ecdh.P256())},
	hsm.RSA2048:        {rsa: 2048}, hsm.RSA3072: {rsa: 3072}, hsm.RSA4096: {rsa: 4096},
	hsm.RSA2048OAEP: {rsa: 2048}, hsm.RSA3072OAEP: {rsa: 3072}, hsm.RSA4096OAEP: {rsa: 4096},
	// SEQUENCE { 0, SEQUENCE { id-Ed25519 or id-X25519 }, OCTET STRING { OCTET STRING of 32 } } (RFC 8410 §7)
	hsm.Ed25519: {seed: 32, prefix: "\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20", public: publicEd25519, open: openEd25519},
	hsm.ECDHX25519: {
		seed: 32, prefix: "\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x6e\x04\x22\x04\x20", public: publicX25519, open: openAgreement(ecdh.X25519()),
	},
	// SEQUENCE { 0, SEQUENCE { id-ml-dsa-44, -65, -87 }, OCTET STRING { [0] of 32 } }: the seed form of RFC 9881 §6. The expanded form
	// cannot be checked as cheaply, and would not fit a blob.
	hsm.MLDSA44: mldsa("\x30\x34\x02\x01\x00\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x11\x04\x22\x80\x20", mldsa44.NewKeyFromSeed, mldsa44.SignTo, mldsa44.SignatureSize),
	hsm.MLDSA65: mldsa("\x30\x34\x02\x01\x00\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x12\x04\x22\x80\x20", mldsa65.NewKeyFromSeed, mldsa65.SignTo, mldsa65.SignatureSize),
	hsm.MLDSA87: mldsa("\x30\x34\x02\x01\x00\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x13\x04\x22\x80\x20", mldsa87.NewKeyFromSeed, mldsa87.SignTo, mldsa87.SignatureSize),
	// SEQUENCE { 0, SEQUENCE { id-alg-ml-kem-768 }, OCTET STRING { [0] of 64 } }: the seed form of RFC 9935 §6, d ‖ z
	hsm.MLKEM768: {
		seed: mlkem.SeedSize, prefix: "\x30\x54\x02\x01\x00\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x04\x02\x04\x42\x80\x40", public: publicMLKEM, open: openMLKEM,
	},
}

// lookup finds a row. hsm.ErrUnsupported.
func lookup(alg hsm.Algorithm) (algorithm, error) {
	a, known := algorithms[alg]
	if !known {
		return a, fmt.Errorf("%w: algorithm %q", hsm.ErrUnsupported, alg)
	}
	return a, nil
}

func publicNIST(curve elliptic.Curve) func([]byte) ([]byte, error) {
	return func(seed []byte) ([]byte, error) {
		key, err := ecdsa.ParseRawPrivateKey(curve, seed)
		if err != nil {
			return nil, errMaterial
		}
		defer wipeECDSA(key)
		return key.PublicKey.Bytes()
	}
}

func publicSecp256k1(seed []byte) ([]byte, error) {
	key, err := k256.NewPrivateKey(seed)
	if err != nil {
		return nil, errMaterial
	}
	defer key.Wipe()
	return key.PublicKey(), nil
}

func publicEd25519(seed []byte) ([]byte, error) {
	key := ed25519.NewKeyFromSeed(seed)
	defer clear(key)
	return bytes.Clone(key[ed25519.SeedSize:]), nil
}

func publicX25519(seed []byte) ([]byte, error) {
	key, err := ecdh.X25519().NewPrivateKey(seed)
	if err != nil { // not the seed's fault: any 32 bytes are one, but a FIPS mode refuses the curve
		return nil, fmt.Errorf("deriving a public key: %w", err)
	}
	return key.PublicKey().Bytes(), nil
}

func publicMLKEM(seed []byte) ([]byte, error) {
	key, err := mlkem.NewDecapsulationKey768(seed)
	if err != nil {
		return nil, fmt.Errorf("deriving a public key: %w", err)
	}
	return key.EncapsulationKey().Bytes(), nil
}

// mldsa is a parameter set, by the library's functions for it. Its private keys K are structs without pointers to secrets, so wiping overwrites all of one.
func mldsa[P interface{ Bytes() []byte }, K any](
	prefix string, derive func(*[32]byte) (P, *K), signTo func(key *K, message, context []byte, hedged bool, signature []byte) error, size int,
) algorithm {
	wipe := func(key *K) {
		var none K
		*key = none
	}
	return algorithm{
		seed: 32, prefix: prefix,
		public: func(seed []byte) ([]byte, error) {
			public, private := derive((*[32]byte)(seed))
			wipe(private)
			return public.Bytes(), nil
		},
		open: func(_ hsm.Algorithm, seed, _ []byte, _ *region) (wiper, error) {
			_, key := derive((*[32]byte)(seed))
			sign := func(message, signature []byte) error { return signTo(key, message, nil, hedged, signature) }
			return &mldsaKey{sign, size, func() { wipe(key) }, memoryOf(key)}, nil
		},
	}
}
