package certpath_test

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/certs/certpath"
)

// All keys and dates here are fixed, because every fuzzing process must make the same certificates.

var (
	oidPSS    = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 10}
	oidMGF1   = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 8}
	oidSHA256 = asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 2, 1}
	oidUPN    = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3}

	issuedAt = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
)

// oddSalt differs from the size of the hash, so crypto/x509 does not know the algorithm.
const oddSalt = 24

func must[T any](v T, err error) T { // any: it passes every result through
	if err != nil {
		panic(err)
	}
	return v
}

func sequence(parts ...[]byte) []byte {
	return must(asn1.Marshal(asn1.RawValue{Tag: asn1.TagSequence, IsCompound: true, Bytes: slices.Concat(parts...)}))
}

func tagged(tag int, parts ...[]byte) []byte {
	return must(asn1.Marshal(asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, IsCompound: true, Bytes: slices.Concat(parts...)}))
}

func bitString(b []byte) []byte {
	return must(asn1.Marshal(asn1.BitString{Bytes: b, BitLength: 8 * len(b)}))
}

func algorithm(id asn1.ObjectIdentifier, parameters []byte) []byte {
	return sequence(must(asn1.Marshal(id)), parameters)
}

func pssParameters(salt int) []byte {
	hash := algorithm(oidSHA256, asn1.NullBytes)
	return sequence(tagged(0, hash), tagged(1, algorithm(oidMGF1, hash)), tagged(2, must(asn1.Marshal(salt))))
}

func fixedECDSA(fill byte) *ecdsa.PrivateKey {
	return must(ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{fill}, 32)))
}

// fixedRSA returns a key of 1128 bits from two Mersenne primes, which need no search.
func fixedRSA() *rsa.PrivateKey {
	one := big.NewInt(1)
	mersenne := func(bits uint) *big.Int { return new(big.Int).Sub(new(big.Int).Lsh(one, bits), one) }
	p, q := mersenne(607), mersenne(521)
	totient := new(big.Int).Mul(new(big.Int).Sub(p, one), new(big.Int).Sub(q, one))
	public := rsa.PublicKey{N: new(big.Int).Mul(p, q), E: 65537}
	return &rsa.PrivateKey{PublicKey: public, D: new(big.Int).ModInverse(big.NewInt(65537), totient), Primes: []*big.Int{p, q}}
}

// pssKeyInfo is the SubjectPublicKeyInfo of a key that is restricted to PSS.
func pssKeyInfo(key *rsa.PrivateKey, limits []byte) []byte {
	return sequence(algorithm(oidPSS, limits), bitString(x509.MarshalPKCS1PublicKey(&key.PublicKey)))
}

func signPSS(key *rsa.PrivateKey, body []byte) []byte {
	sum := sha256.Sum256(body)
	return must(rsa.SignPSS(rand.NewChaCha8([32]byte{}), key, crypto.SHA256, sum[:], &rsa.PSSOptions{SaltLength: oddSalt}))
}

// issue makes a certificate for a SubjectPublicKeyInfo. It signs the body itself, because crypto/x509 writes neither a PSS key nor an
// unusual salt.
func issue(template, parent *x509.Certificate, keyInfo []byte, signer crypto.Signer) *x509.Certificate {
	const algorithmAt, keyAt = 2, 6 // RFC 5280 §4.1
	template.SerialNumber, template.NotBefore, template.NotAfter = big.NewInt(1), issuedAt, issuedAt.Add(time.Hour)
	standIn := fixedECDSA(9)
	draft := must(x509.CreateCertificate(nil, template, &x509.Certificate{Subject: parent.Subject}, standIn.Public(), standIn))
	var fields []asn1.RawValue
	must(asn1.Unmarshal(must(x509.ParseCertificate(draft)).RawTBSCertificate, &fields))
	fields[keyAt].FullBytes = keyInfo
	rsaKey, isRSA := signer.(*rsa.PrivateKey)
	if isRSA {
		fields[algorithmAt].FullBytes = algorithm(oidPSS, pssParameters(oddSalt))
	}
	body := must(asn1.Marshal(fields))
	var signature []byte
	if isRSA {
		signature = signPSS(rsaKey, body)
	} else {
		signature = must(crypto.SignMessage(signer, nil, body, crypto.SHA256))
	}
	return must(x509.ParseCertificate(sequence(body, fields[algorithmAt].FullBytes, bitString(signature))))
}

func FuzzOnlyIssuedCertificatesAreAccepted(f *testing.F) {
	keyInfo := func(key crypto.Signer) []byte { return must(x509.MarshalPKIXPublicKey(key.Public())) }
	upn := func(name string) []byte {
		return tagged(0, must(asn1.Marshal(oidUPN)), tagged(0, must(asn1.MarshalWithParams(name, "utf8"))))
	}
	example := pkix.Name{Organization: []string{"Example"}}
	directory := tagged(4, must(asn1.Marshal(example.ToRDNSequence())))
	names := pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Critical: true, Value: sequence(upn("a@example.com"), directory)}
	permitted := sequence(tagged(0, sequence(upn("@example.com")), sequence(directory)))
	limits := pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 30}, Critical: true, Value: permitted}
	ca := func(name string, extensions ...pkix.Extension) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, ExtraExtensions: extensions}
	}
	rootKey, ecdsaKey, rsaKey := fixedECDSA(1), fixedECDSA(2), fixedRSA()
	root := issue(ca("root"), ca("root"), keyInfo(rootKey), rootKey)
	verify := func(presented ...*x509.Certificate) ([][]*x509.Certificate, error) {
		return certpath.Verify(presented, []*x509.Certificate{root}, issuedAt, x509.ExtKeyUsageClientAuth)
	}
	issued := map[string]bool{string(root.RawTBSCertificate): true}
	for _, seed := range []struct {
		name    string
		key     crypto.Signer
		keyInfo []byte
	}{
		{"ECDSA", ecdsaKey, keyInfo(ecdsaKey)},
		{"RSA", rsaKey, keyInfo(rsaKey)},
		{"PSS only", rsaKey, pssKeyInfo(rsaKey, pssParameters(oddSalt))},
	} {
		middle := issue(ca(seed.name, limits), root, seed.keyInfo, rootKey)
		leaf := issue(&x509.Certificate{Subject: example, ExtraExtensions: []pkix.Extension{names}}, middle, keyInfo(fixedECDSA(3)), seed.key)
		if _, err := verify(leaf, middle); err != nil {
			f.Fatalf("%s: %v", seed.name, err)
		}
		issued[string(leaf.RawTBSCertificate)], issued[string(middle.RawTBSCertificate)] = true, true
		f.Add(leaf.Raw, middle.Raw)
	}
	f.Fuzz(func(t *testing.T, leafDER, middleDER []byte) {
		leaf, err1 := x509.ParseCertificate(leafDER)
		middle, err2 := x509.ParseCertificate(middleDER)
		if err1 != nil || err2 != nil { // crypto/tls refuses them before
			return
		}
		chains, err := verify(leaf, middle)
		if (err == nil) != (len(chains) > 0) {
			t.Fatalf("%d chains, and the error %v", len(chains), err)
		}
		for _, chain := range chains {
			if !chain[0].Equal(leaf) || !chain[len(chain)-1].Equal(root) {
				t.Error("a chain does not lead from the leaf to the root")
			}
			for _, c := range chain {
				if !issued[string(c.RawTBSCertificate)] {
					t.Errorf("%q is accepted, but was never issued", c.Subject)
				}
			}
		}
	})
}

// FuzzPSSVerifiesOnlyWithItsOwnHash varies the parameters of a signature and of its key. A certificate has the former twice, and
// crypto/x509 refuses one in which they differ, so a mutated certificate seldom brings them to our reader.
func FuzzPSSVerifiesOnlyWithItsOwnHash(f *testing.F) {
	key, body := fixedRSA(), sequence()
	signature := bitString(signPSS(key, body))
	check := func(parameters, limits []byte) error {
		c := &x509.Certificate{Raw: sequence(body, algorithm(oidPSS, parameters), signature)}
		return certpath.SignedBy(c, &x509.Certificate{RawSubjectPublicKeyInfo: pssKeyInfo(key, limits)})
	}
	for _, limits := range [][]byte{nil, asn1.NullBytes, pssParameters(oddSalt - 1)} {
		if err := check(pssParameters(oddSalt), limits); err != nil {
			f.Fatalf("the limits %x: %v", limits, err)
		}
		f.Add(pssParameters(oddSalt), limits)
	}
	hash, mask := must(asn1.Marshal(oidSHA256)), must(asn1.Marshal(oidMGF1))
	namesSHA256 := func(der []byte) bool { return bytes.Count(der, hash) >= 2 && bytes.Contains(der, mask) }
	f.Fuzz(func(t *testing.T, parameters, limits []byte) {
		restricted := len(limits) > 0 && limits[0] == 0x30 // a SEQUENCE
		if check(parameters, limits) == nil && (!namesSHA256(parameters) || restricted && !namesSHA256(limits)) {
			t.Errorf("a signature with SHA-256 verifies with the parameters %x and the limits %x", parameters, limits)
		}
	})
}
