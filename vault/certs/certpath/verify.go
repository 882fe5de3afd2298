package certpath

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Verify returns the chains that lead from the first of the presented certificates, through any of the others, to one of the roots.
func Verify(presented, roots []*x509.Certificate, at time.Time, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	all := slices.Concat(presented, roots)
	copies, originals := make([]*x509.Certificate, len(all)), map[string]*x509.Certificate{}
	limitsURIs := slices.ContainsFunc(all, func(c *x509.Certificate) bool { return len(c.PermittedURIDomains)+len(c.ExcludedURIDomains) > 0 })
	for n, c := range all {
		copies[n], originals[string(c.Raw)] = adapted(c, limitsURIs), c
	}
	if slices.ContainsFunc(presented, unknownAlgorithm) || slices.ContainsFunc(all, unknownKey) {
		signAgain(all, copies, len(presented))
	}
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: at}
	opts.KeyUsages = []x509.ExtKeyUsage{usage}
	for _, c := range copies[1:len(presented)] {
		opts.Intermediates.AddCert(c)
	}
	for _, c := range copies[len(presented):] {
		opts.Roots.AddCert(c)
	}
	chains, err := copies[0].Verify(opts)
	if err != nil {
		return nil, explained(err, all, copies, len(presented))
	}
	var good [][]*x509.Certificate
	for _, chain := range chains {
		for n, c := range chain {
			chain[n] = originals[string(c.Raw)]
		}
		if err = checkConstraints(chain); err == nil {
			good = append(good, chain)
		}
	}
	if len(good) == 0 {
		return nil, err
	}
	return good, nil
}

func unknownAlgorithm(c *x509.Certificate) bool {
	return c.SignatureAlgorithm == x509.UnknownSignatureAlgorithm
}
func unknownKey(c *x509.Certificate) bool { return c.IsCA && c.PublicKey == nil }

// adapted returns a copy in which crypto/x509 finds what it can check, and nothing that checkConstraints checks.
func adapted(c *x509.Certificate, limitsURIs bool) *x509.Certificate {
	next := *c
	next.UnhandledCriticalExtensions = slices.DeleteFunc(slices.Clone(c.UnhandledCriticalExtensions), func(id asn1.ObjectIdentifier) bool {
		return id.Equal(oidNameConstraints) || id.Equal(oidSubjectAltName)
	})
	if !limitsURIs { // crypto/x509 refuses a URI without a host name under any constraint, even one on DNS names
		next.URIs = nil
	}
	names, _ := namesOf(c) // checkConstraints refuses malformed ones where they matter
	for _, n := range names {
		if n.form() == "email" { // RFC 9598 §6: only the domain of an international address is compared
			next.EmailAddresses = append(slices.Clip(next.EmailAddresses), "non-ascii@"+n.text[strings.LastIndex(n.text, "@")+1:])
		}
	}
	return &next
}

// signAgain lets crypto/x509 build paths over signatures that it cannot verify. Each copy gets a stand-in key, and is signed by the
// stand-in of the key that really signed it, or not at all. The stand-ins need no secrecy: no signature from outside remains in a copy.
func signAgain(all, copies []*x509.Certificate, presented int) {
	standIn := func(c *x509.Certificate) ed25519.PrivateKey {
		seed := sha256.Sum256(c.RawSubjectPublicKeyInfo)
		return ed25519.NewKeyFromSeed(seed[:])
	}
	for n, c := range all {
		next := copies[n]
		next.PublicKeyAlgorithm, next.PublicKey = x509.Ed25519, standIn(c).Public()
		next.SignatureAlgorithm, next.Signature = x509.PureEd25519, nil
		if n >= presented {
			continue
		}
		if parent, _ := signerOf(c, all); parent != nil {
			next.Signature = ed25519.Sign(standIn(parent), c.RawTBSCertificate)
		}
	}
}

// signerOf finds the certificate whose key signed c. The error is that of the last one with the right name; nil if there is none.
func signerOf(c *x509.Certificate, all []*x509.Certificate) (_ *x509.Certificate, err error) {
	for _, parent := range all {
		if bytes.Equal(parent.RawSubject, c.RawIssuer) && !tooLarge(parent) {
			if err = SignedBy(c, parent); err == nil {
				return parent, nil
			}
		}
	}
	return nil, err
}

// maxKeyBytes leaves room for RSA with 8192 bits. crypto/tls bounds the keys of a peer likewise, but not those that it cannot parse.
const maxKeyBytes = 1200

func tooLarge(c *x509.Certificate) bool {
	return c.PublicKey == nil && len(c.RawSubjectPublicKeyInfo) > maxKeyBytes
}

// explained replaces an error of crypto/x509 that does not say what could not be checked.
func explained(err error, all, copies []*x509.Certificate, presented int) error {
	if !errors.As(err, new(x509.UnknownAuthorityError)) && !errors.As(err, new(x509.UnhandledCriticalExtension)) {
		return err
	}
	for n, c := range copies {
		inChain := n < presented ||
			slices.ContainsFunc(all[:presented], func(p *x509.Certificate) bool { return bytes.Equal(p.RawIssuer, c.RawSubject) })
		if inChain && len(c.UnhandledCriticalExtensions) > 0 {
			return fmt.Errorf("%.200q %w: it has the critical extension %s, which is not supported", c.Subject, ErrUnchecked,
				c.UnhandledCriticalExtensions[0])
		}
	}
	for _, c := range all[:presented] {
		if !unknownAlgorithm(c) {
			continue
		}
		if _, why := signerOf(c, all); why != nil {
			return fmt.Errorf("%.200q: %w", c.Subject, why)
		}
	}
	return err
}
