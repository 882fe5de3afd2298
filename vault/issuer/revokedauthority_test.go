package issuer_test

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestARevocationNamesTheOtherCertificatesOfACA(t *testing.T) {
	p := newPKI(t)
	leaf, first := p.parsed(p.issue("dns:www.example.com"))
	if done := p.revoke(p.Admin, "ca", leaf, ""); done.Authority != nil {
		t.Errorf("a server's certificate has the CA %v", done.Authority)
	}
	for range 7 {
		p.replace("ca", 0)
	}
	done := p.revoke(p.Admin, "root", first, "superseded")
	if done.Authority.Name != "ca" || len(done.Authority.Others) != 7 {
		t.Errorf("the CA is %+v", done.Authority)
	}
	if strings.Count(done.Warning, "conclave ca revoke root") != 5 || !strings.HasSuffix(done.Warning, "and 2 more") {
		t.Errorf("the warning is %q", done.Warning)
	}
}

func TestBelowLevel6ARevocationWarnsThatTheCACanReturn(t *testing.T) {
	for _, level := range []uint32{fsm.GenerationsLevel - 1, fsm.GenerationsLevel} {
		c := vaulttest.StartAtLevel(t, level)
		p := pki{Cluster: c, t: t, ctx: t.Context(), n1: c.Node("n1").Issuers, n2: c.Node("n1").Issuers}
		p.must(nil, p.authority("root", issuer.Authority{Issuer: "root", PathLength: 1}))
		p.must(nil, p.authority("ca", issuer.Authority{Issuer: "root"}))
		warnsOfReturn := func(certificate *x509.Certificate) bool {
			return strings.Contains(p.revoke(p.Admin, "root", certificate, "").Warning, "can make it issue again")
		}
		issuing := func() *x509.Certificate {
			chain, _ := c.Node("n1").Control.State().Issuers().Signing("ca")
			certificate, err := x509.ParseCertificate(chain.Certificates[0])
			p.must(nil, err)
			return certificate
		}
		old := issuing()
		p.replace("ca", 0)
		p.replace("ca", 0)
		if warnsOfReturn(old) {
			t.Errorf("level %d warns for an old version", level)
		}
		if warns := warnsOfReturn(issuing()); warns != (level < fsm.GenerationsLevel) {
			t.Errorf("level %d, the issuing version: warns is %t", level, warns)
		}
	}
}

func TestAnExternalKeyIsKnownByItsSubjectOrItsKey(t *testing.T) {
	p := newPKI(t)
	sign := func(key issuer.Subject, name string) *x509.Certificate {
		a := issuer.Authority{Issuer: "root", Subject: key, Name: []fsm.Label{{Name: "CN", Value: name}}}
		c, _ := p.parsed(p.n1.IssueAuthority(p.ctx, p.Admin, vaulttest.Request(), a))
		return c
	}
	key := p.csr(x509.CertificateRequest{})
	first := sign(key, "The ca") // the CA of this cluster that has the same subject is a different one
	want := []string{sign(key, "Renamed").SerialNumber.Text(16), sign(p.csr(x509.CertificateRequest{}), "The ca").SerialNumber.Text(16)}
	sign(p.csr(x509.CertificateRequest{}), "Unrelated")
	slices.Sort(want)
	var got []string
	for _, other := range p.revoke(p.Admin, "root", first, "superseded").Authority.Others {
		got = append(got, other.Serial)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the others are %q, want %q", got, want)
	}
	if others := p.revoke(p.Admin, "root", first, fsm.CauseCACompromise).Authority.Others; len(others) != 1 {
		t.Errorf("a compromise revokes the certificate for the same key, but these remain: %v", others)
	}
}

func TestAnExternalParentIsReported(t *testing.T) {
	p := newPKI(t)
	_, first := p.parsed(p.issue("dns:www.example.com"))
	p.replace("ca", 0)
	_, second := p.parsed(p.issue("dns:www.example.com"))
	p.must(p.n1.Set(p.ctx, p.Admin, vaulttest.Request(), "ca", nil, p.underRoot(second)))
	d, err := p.n1.Published(p.ctx, &p.Admin, "ca", "-/crls.pem", nil)
	if err != nil || len(d.Warnings) != 1 || !strings.Contains(d.Warnings[0], `the parent "CN=The root", which is external`) {
		t.Errorf("the bundle's warnings are %q: %v", d.Warnings, err)
	}
	done := p.revoke(p.Admin, "root", first, "")
	if !strings.Contains(done.Warning, "parents that are external or that you may not read (1)") {
		t.Errorf("the warning is %q", done.Warning)
	}
}
