package issuer

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
	"time"
)

// A verifier may find a path through certificates in any order, but a CA's chain must be that path itself.
func TestAChainIsVerifiedLinkByLink(t *testing.T) {
	now := time.Now()
	type signed struct {
		*x509.Certificate
		key ed25519.PrivateKey
	}
	issue := func(name string, by *signed) *signed {
		public, key, _ := ed25519.GenerateKey(nil)
		next := &signed{key: key, Certificate: &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour),
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		}}
		if by == nil {
			by = next
		}
		der, err := x509.CreateCertificate(rand.Reader, next.Certificate, by.Certificate, public, by.key)
		if err == nil {
			next.Certificate, err = x509.ParseCertificate(der)
		}
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	root := issue("root", nil)
	upper := issue("upper", root)
	lower := issue("lower", upper)
	leaf, namesake := issue("leaf", lower), issue("lower", upper)
	for name, c := range map[string]struct {
		chain []*signed
		valid bool
	}{
		"in order":                   {[]*signed{leaf, lower, upper, root}, true},
		"a root alone":               {[]*signed{root}, true},
		"out of order":               {[]*signed{leaf, upper, lower, root}, false},
		"with a gap":                 {[]*signed{leaf, upper, root}, false},
		"with a namesake instead":    {[]*signed{leaf, namesake, upper, root}, false},
		"with a namesake in between": {[]*signed{leaf, namesake, lower, upper, root}, false},
		"with a certificate twice":   {[]*signed{leaf, lower, lower, upper, root}, false},
	} {
		var chain []*x509.Certificate
		for _, link := range c.chain {
			chain = append(chain, link.Certificate)
		}
		if err := verifyChain(chain, now); (err == nil) != c.valid {
			t.Errorf("%s: got %v, want valid: %t", name, err, c.valid)
		}
	}
}
