package issuer_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// wantAddresses checks whether a CA's own certificate excludes every address, and whether the CA warns that only its root does.
func (p pki) wantAddresses(name fsm.KeyName, excludes, warns bool) {
	p.t.Helper()
	i, err := p.n1.Get(p.ctx, p.Admin, name)
	p.must(nil, err)
	chain, _ := i.State.Issuers().Signing(name)
	own, err := x509.ParseCertificate(chain.Certificates[0])
	p.must(nil, err)
	_, warnings := i.Warnings()
	if cahealth.ExcludesAddresses(own) != excludes || strings.Contains(strings.Join(warnings, " "), "any IP address") != warns {
		p.t.Errorf("%s excludes %v, and warns %q", name, own.ExcludedIPRanges, warnings)
	}
}

func TestAnIntermediateExcludesAddressesUnlessJavaWouldFail(t *testing.T) {
	p := newPKI(t)
	names, bank := []string{"dns:example.com"}, []string{"dns:bank.example.com"}
	certify := func(name fsm.KeyName, a issuer.Authority) { t.Helper(); p.must(nil, p.authority(name, a)) }
	renew := func(name, parent fsm.KeyName) {
		t.Helper()
		certify(name, issuer.Authority{Issuer: parent, Inherit: issuer.Terms()})
	}
	certify("top", issuer.Authority{Issuer: "top", PathLength: 3, Permitted: names})
	p.wantAddresses("top", true, false)

	// The root's exclusion does not count, and an intermediate's does.
	certify("upper", issuer.Authority{Issuer: "top", PathLength: 1, Permitted: names})
	certify("lower", issuer.Authority{Issuer: "upper", Permitted: names})
	renew("upper", "top")
	renew("lower", "upper")
	p.wantAddresses("upper", true, false)
	p.wantAddresses("lower", false, false)

	// An intermediate above has exclusions. Once it has none, a renewal adds the exclusion.
	certify("wary", issuer.Authority{Issuer: "top", PathLength: 1, Excluded: bank})
	certify("team", issuer.Authority{Issuer: "wary", Permitted: names})
	renew("team", "wary")
	p.wantAddresses("team", false, true)
	request := p.csr(x509.CertificateRequest{Subject: pkix.Name{CommonName: "A partner"}})
	partner := issuer.Authority{Issuer: "wary", Permitted: names, Subject: request}
	if signed, err := p.n1.IssueAuthority(p.ctx, p.Admin, vaulttest.Request(), partner); !strings.Contains(signed.Warning, "any IP address") {
		t.Errorf("a partner's CA: %v, with the warning %q", err, signed.Warning)
	}
	renew("team", "top")
	p.wantAddresses("team", true, false)

	// An intermediate two levels below has exclusions.
	certify("first", issuer.Authority{Issuer: "top", PathLength: 2})
	certify("second", issuer.Authority{Issuer: "first", PathLength: 1})
	certify("third", issuer.Authority{Issuer: "second", Excluded: bank})
	certify("first", issuer.Authority{Issuer: "top", PathLength: 2, Permitted: names})
	renew("first", "top")
	p.wantAddresses("first", false, true)

	// Below a root without the exclusion, nothing else would stop addresses.
	certify("free", issuer.Authority{Issuer: "free", PathLength: 2})
	certify("cautious", issuer.Authority{Issuer: "free", PathLength: 1, Excluded: bank})
	certify("shop", issuer.Authority{Issuer: "cautious", Permitted: names})
	p.wantAddresses("shop", true, false)
}
