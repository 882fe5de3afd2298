package certpath

import (
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
)

// ErrUnchecked marks a signature or an extension that is neither known to be good nor known to be bad.
var ErrUnchecked = errors.New("cannot be checked")

// ErrWeak marks a signature with MD5 or SHA-1.
var ErrWeak = errors.New("uses a hash with known collisions, and is not accepted")

var (
	oidPSS  = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 10}
	oidMGF1 = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 8}

	pssHashes = map[string]crypto.Hash{
		"2.16.840.1.101.3.4.2.1": crypto.SHA256, "2.16.840.1.101.3.4.2.2": crypto.SHA384, "2.16.840.1.101.3.4.2.3": crypto.SHA512,
		"2.16.840.1.101.3.4.2.4": crypto.SHA224,
	}
)

// signed is the outside of a certificate or a request.
type signed struct {
	Body      asn1.RawValue
	Algorithm pkix.AlgorithmIdentifier
	Signature asn1.BitString
}

type publicKeyInfo struct {
	Algorithm pkix.AlgorithmIdentifier
	Key       asn1.BitString
}

// pssParameters are those of RFC 4055 §3.1. An absent hash or mask means SHA-1.
type pssParameters struct {
	Hash    pkix.AlgorithmIdentifier `asn1:"optional,explicit,tag:0"`
	Mask    pkix.AlgorithmIdentifier `asn1:"optional,explicit,tag:1"`
	Salt    int                      `asn1:"optional,explicit,tag:2,default:20"`
	Trailer int                      `asn1:"optional,explicit,tag:3,default:1"`
}

// IsPSSKey reports whether a SubjectPublicKeyInfo has an RSA key that is restricted to PSS.
func IsPSSKey(spki []byte) bool {
	var info publicKeyInfo
	_, err := asn1.Unmarshal(spki, &info)
	return err == nil && info.Algorithm.Algorithm.Equal(oidPSS)
}

// SignedBy checks that the key of parent made the signature of c. It does not ask whether parent may sign certificates.
func SignedBy(c, parent *x509.Certificate) error {
	switch c.SignatureAlgorithm {
	case x509.MD5WithRSA, x509.SHA1WithRSA, x509.ECDSAWithSHA1, x509.DSAWithSHA1:
		return fmt.Errorf("its signature (%s) %w", c.SignatureAlgorithm, ErrWeak)
	}
	return checkSignature(c.Raw, c.SignatureAlgorithm, parent)
}

// EverSignedBy is SignedBy for a decision that gives no trust, such as a revocation. It takes a certificate or a CRL, and accepts SHA-1.
func EverSignedBy(raw []byte, algorithm x509.SignatureAlgorithm, parent *x509.Certificate) error {
	return checkSignature(raw, algorithm, parent)
}

// CheckRequest checks that a request is signed by its own key.
func CheckRequest(r *x509.CertificateRequest) error {
	own := &x509.Certificate{PublicKey: r.PublicKey, RawSubjectPublicKeyInfo: r.RawSubjectPublicKeyInfo}
	return checkSignature(r.Raw, r.SignatureAlgorithm, own)
}

func checkSignature(raw []byte, algorithm x509.SignatureAlgorithm, by *x509.Certificate) error {
	var s signed
	if _, err := asn1.Unmarshal(raw, &s); err != nil {
		return errors.New("its signature is malformed")
	}
	switch {
	case s.Algorithm.Algorithm.Equal(oidPSS):
		return checkPSS(s, by)
	case algorithm == x509.UnknownSignatureAlgorithm || algorithm == x509.DSAWithSHA256:
		return fmt.Errorf("its signature %w: the algorithm %s is not supported", ErrUnchecked, s.Algorithm.Algorithm)
	}
	return by.CheckSignature(algorithm, s.Body.FullBytes, s.Signature.RightAlign())
}

func readPSS(der []byte) (hash crypto.Hash, salt int, err error) {
	var p pssParameters
	var maskHash pkix.AlgorithmIdentifier
	if _, err := asn1.Unmarshal(der, &p); err != nil || p.Salt < 0 || p.Trailer != 1 {
		return 0, 0, errors.New("its RSA-PSS parameters are malformed")
	}
	hash, known := pssHashes[p.Hash.Algorithm.String()]
	if !known {
		return 0, 0, fmt.Errorf("its RSA-PSS signature %w: the hash must be SHA-224, SHA-256, SHA-384 or SHA-512", ErrUnchecked)
	}
	_, err = asn1.Unmarshal(p.Mask.Parameters.FullBytes, &maskHash)
	if err != nil || !p.Mask.Algorithm.Equal(oidMGF1) || !maskHash.Algorithm.Equal(p.Hash.Algorithm) { // crypto/rsa has one hash for both
		return 0, 0, fmt.Errorf("its RSA-PSS signature %w: the mask must be MGF1 with the signature's own hash, %s", ErrUnchecked, hash)
	}
	return hash, p.Salt, nil
}

func checkPSS(s signed, by *x509.Certificate) error {
	hash, salt, err := readPSS(s.Algorithm.Parameters.FullBytes)
	if err != nil {
		return err
	}
	key, err := pssKey(by, hash, salt)
	if err != nil {
		return err
	}
	digest := hash.New()
	digest.Write(s.Body.FullBytes)
	return rsa.VerifyPSS(key, hash, digest.Sum(nil), s.Signature.RightAlign(), &rsa.PSSOptions{SaltLength: salt})
}

// pssKey returns the signer's key, if it may sign with these parameters (RFC 4055 §3.3).
func pssKey(by *x509.Certificate, hash crypto.Hash, salt int) (*rsa.PublicKey, error) {
	if key, is := by.PublicKey.(*rsa.PublicKey); is {
		return key, nil
	}
	var info publicKeyInfo
	if _, err := asn1.Unmarshal(by.RawSubjectPublicKeyInfo, &info); err != nil || !info.Algorithm.Algorithm.Equal(oidPSS) {
		return nil, errors.New("it has an RSA-PSS signature, and the signer has no RSA key")
	}
	if limits := info.Algorithm.Parameters; len(limits.FullBytes) > 0 && limits.Tag != asn1.TagNull {
		if only, least, err := readPSS(limits.FullBytes); err != nil || only != hash || salt < least {
			return nil, errors.New("its RSA-PSS parameters are not those to which the signer's key is restricted")
		}
	}
	return x509.ParsePKCS1PublicKey(info.Key.RightAlign())
}
