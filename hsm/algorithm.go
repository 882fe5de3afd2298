package hsm

import (
	"crypto/elliptic"

	"github.com/cloudflare/circl/sign/mldsa/mldsa44"
	"github.com/cloudflare/circl/sign/mldsa/mldsa65"
	"github.com/cloudflare/circl/sign/mldsa/mldsa87"
)

// Algorithm is a key's algorithm together with its parameters and its one use (NIST SP 800-57 Part 1 Rev. 5 §5.2: a key has one), by
// the name users type.
type Algorithm string

// The algorithms of this release. Names are never reused for something else.
const (
	AES128GCM Algorithm = "aes-128-gcm"
	AES256GCM Algorithm = "aes-256-gcm"

	HMACSHA256 Algorithm = "hmac-sha256" // keys have the length of the hash's output: 32, 48 and 64 bytes
	HMACSHA384 Algorithm = "hmac-sha384"
	HMACSHA512 Algorithm = "hmac-sha512"

	ECDSAP256      Algorithm = "ecdsa-p256"
	ECDSAP384      Algorithm = "ecdsa-p384"
	ECDSAP521      Algorithm = "ecdsa-p521"
	ECDSASecp256k1 Algorithm = "ecdsa-secp256k1"
	Ed25519        Algorithm = "ed25519"

	// BIP32Secp256k1 is an ECDSASecp256k1 key that also signs as its BIP-32 descendants, and by BIP-340: see ChildInput. It has its own
	// name because only soft tokens can do that, and a cluster creates a key only if every node can use it.
	BIP32Secp256k1 Algorithm = "bip32-secp256k1"

	RSA2048 Algorithm = "rsa-2048" // signature keys; public exponent 65537, here and below
	RSA3072 Algorithm = "rsa-3072"
	RSA4096 Algorithm = "rsa-4096"

	RSA2048OAEP Algorithm = "rsa-2048-oaep" // decryption keys: RSAES-OAEP with SHA-256 and MGF1 with SHA-256, no label (RFC 8017)
	RSA3072OAEP Algorithm = "rsa-3072-oaep"
	RSA4096OAEP Algorithm = "rsa-4096-oaep"

	ECDHP256   Algorithm = "ecdh-p256"
	ECDHX25519 Algorithm = "ecdh-x25519"

	MLDSA44  Algorithm = "ml-dsa-44"
	MLDSA65  Algorithm = "ml-dsa-65"
	MLDSA87  Algorithm = "ml-dsa-87"
	MLKEM768 Algorithm = "ml-kem-768"
)

// Family groups algorithms by what can be done with their keys.
type Family uint8

const (
	FamilyUnknown     Family = iota
	FamilyCipher             // encrypt, decrypt, data key
	FamilyMAC                // mac, verify-mac
	FamilySign               // sign, verify with the public key
	FamilyDecrypt            // decrypt; who encrypts needs the public key only (EncryptOAEP)
	FamilyAgree              // agree with a peer's public key on a shared secret
	FamilyDecapsulate        // decapsulate; who encapsulates needs the public key only (Encapsulate)
)

// properties is all that is known of an algorithm. A new one is a row here, and a row of each backend.
type properties struct {
	name   Algorithm
	family Family
	// approved: a security function that FIPS 140-3 permits (SP 800-140C and D), by the standard named beside it.
	approved bool
	public   publicKeys
	// verify checks a signature; signed is the digest, or the message where the scheme has no hash.
	verify  func(scheme Scheme, public, signed, signature []byte) bool
	schemes []Scheme // the default first
}

var (
	none publicKeys
	// One hash for each NIST curve, the one of its strength (SP 800-57 Part 1 Rev. 5 §5.6.2): more would be choices without a use.
	schemesP256, schemesP384, schemesP521 = []Scheme{SchemeECDSASHA256}, []Scheme{SchemeECDSASHA384}, []Scheme{SchemeECDSASHA512}
	schemesRSA                            = []Scheme{
		SchemeRSAPSSSHA256, SchemeRSAPSSSHA384, SchemeRSAPSSSHA512, SchemeRSAPKCS1SHA256, SchemeRSAPKCS1SHA384, SchemeRSAPKCS1SHA512,
	}
	schemesMLDSA = []Scheme{SchemeMLDSA}
)

// algorithms is the list in the order shown to users.
var algorithms = []properties{
	{AES128GCM, FamilyCipher, true, none, nil, nil},                                // FIPS 197, SP 800-38D; nonces by its §8.2.2
	{AES256GCM, FamilyCipher, true, none, nil, nil},                                // likewise
	{HMACSHA256, FamilyMAC, true, none, nil, nil},                                  // FIPS 198-1 with FIPS 180-4
	{HMACSHA384, FamilyMAC, true, none, nil, nil},                                  // likewise
	{HMACSHA512, FamilyMAC, true, none, nil, nil},                                  // likewise
	{ECDSAP256, FamilySign, true, p256, verifyECDSA(elliptic.P256()), schemesP256}, // FIPS 186-5 §6, SP 800-186 §3.2.1
	{ECDSAP384, FamilySign, true, p384, verifyECDSA(elliptic.P384()), schemesP384}, // likewise
	{ECDSAP521, FamilySign, true, p521, verifyECDSA(elliptic.P521()), schemesP521}, // likewise
	// SP 800-186 App. H permits the curve to blockchains only; FIPS 186-5 does not name it
	{ECDSASecp256k1, FamilySign, false, k1, verifySecp256k1, []Scheme{SchemeECDSASHA256, SchemeECDSASHA256Recoverable}},
	{Ed25519, FamilySign, true, ed25519Keys, verifyEd25519, []Scheme{SchemeEd25519}},      // FIPS 186-5 §7
	{RSA2048, FamilySign, true, rsa2048, verifyRSA, schemesRSA},                           // FIPS 186-5 §5
	{RSA3072, FamilySign, true, rsa3072, verifyRSA, schemesRSA},                           // likewise
	{RSA4096, FamilySign, true, rsa4096, verifyRSA, schemesRSA},                           // likewise
	{RSA2048OAEP, FamilyDecrypt, true, rsa2048, nil, nil},                                 // SP 800-56B Rev. 2 §7.2.2
	{RSA3072OAEP, FamilyDecrypt, true, rsa3072, nil, nil},                                 // likewise
	{RSA4096OAEP, FamilyDecrypt, true, rsa4096, nil, nil},                                 // likewise
	{ECDHP256, FamilyAgree, true, p256, nil, nil},                                         // SP 800-56A Rev. 3 §5.7.1.2
	{ECDHX25519, FamilyAgree, false, x25519Keys, nil, nil},                                // RFC 7748; SP 800-56A Rev. 3 App. D does not name the curve
	{MLDSA44, FamilySign, true, mldsa44Keys, verifyMLDSA(mldsa44.Scheme()), schemesMLDSA}, // FIPS 204
	{MLDSA65, FamilySign, true, mldsa65Keys, verifyMLDSA(mldsa65.Scheme()), schemesMLDSA}, // likewise
	{MLDSA87, FamilySign, true, mldsa87Keys, verifyMLDSA(mldsa87.Scheme()), schemesMLDSA}, // likewise
	{MLKEM768, FamilyDecapsulate, true, mlkem768Keys, nil, nil},                           // FIPS 203
	{BIP32Secp256k1, FamilySign, false, k1, verifySecp256k1, []Scheme{SchemeECDSASHA256, SchemeECDSASHA256Recoverable}},
}

// byName has no row for an unknown algorithm: see row.
var byName = func() map[Algorithm]*properties {
	m := make(map[Algorithm]*properties, len(algorithms))
	for i := range algorithms {
		m[algorithms[i].name] = &algorithms[i]
	}
	return m
}()

var unknown properties

func (a Algorithm) row() *properties {
	if p := byName[a]; p != nil {
		return p
	}
	return &unknown
}

// Algorithms lists every known algorithm in the order shown to users.
func Algorithms() []Algorithm {
	names := make([]Algorithm, len(algorithms))
	for i, p := range algorithms {
		names[i] = p.name
	}
	return names
}

// Known reports whether a is an algorithm of this release.
func (a Algorithm) Known() bool { return a.Family() != FamilyUnknown }

// Family says what keys of a are for; FamilyUnknown for an unknown algorithm.
func (a Algorithm) Family() Family { return a.row().family }

// Asymmetric reports whether keys of a have a public half.
func (a Algorithm) Asymmetric() bool { return a.row().public.spki != "" }

// Approved reports whether a is a FIPS-approved algorithm, each by the standard named in the table above. It speaks of the algorithm:
// whether the module that computes it is validated is another question (FIPS 140-3), which Info.Library helps to answer.
func (a Algorithm) Approved() bool { return a.row().approved }
