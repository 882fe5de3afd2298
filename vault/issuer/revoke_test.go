package issuer_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func (p pki) revoke(who policy.Principal, by fsm.KeyName, c *x509.Certificate, cause fsm.Cause) issuer.Certificate {
	p.t.Helper()
	done, err := p.n1.Revoke(p.ctx, who, vaulttest.Request(), issuer.Revocation{Issuer: by, Serial: c.SerialNumber.Text(16), Cause: cause})
	p.must(nil, err)
	return done
}

// TestATheftEndsEveryCertificateOfTheKey, since a renewal keeps the key. A holder's word ends his own only, and he needs no grant for it.
func TestATheftEndsEveryCertificateOfTheKey(t *testing.T) {
	p := newPKI(t)
	key := p.csr(x509.CertificateRequest{DNSNames: []string{"www.example.com"}})
	old, ca := p.parsed(p.n1.IssueX509(p.ctx, p.web, vaulttest.Request(), byWeb, key))
	renewed, _ := p.parsed(p.n1.IssueX509(p.ctx, p.web, vaulttest.Request(), byWeb, key))
	anothers, _ := p.parsed(p.n1.IssueX509(p.ctx, p.Admin, vaulttest.Request(), byWeb, key))
	p.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: "web", Deny: true, Actions: []string{"key.issue"}, Scope: "ca"}}}})
	p.revoke(p.web, "ca", renewed, fsm.CauseKeyCompromise)
	if p.status(p.n2, old, ca).Status != ocsp.Revoked || p.status(p.n2, anothers, ca).Status != ocsp.Good {
		t.Error("the holder's word does not end his other certificate, or ends another's")
	}
	p.revoke(p.Admin, "ca", renewed, fsm.CauseKeyCompromise)
	if p.status(p.n2, anothers, ca).Status != ocsp.Revoked {
		t.Error("the officer's word leaves a certificate of the stolen key")
	}
}

// underRoot is a chain for the key of an authority, by a root that anybody can make.
func (p pki) underRoot(ca *x509.Certificate) (chain string) {
	key := vaulttest.NewKey(p.t)
	root := x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "The root"}, NotBefore: ca.NotBefore, NotAfter: ca.NotAfter, IsCA: true, BasicConstraintsValid: true, KeyUsage: ca.KeyUsage}
	own := root
	own.RawSubject = ca.RawSubject
	for c, public := range map[*x509.Certificate]any{&own: ca.PublicKey, &root: key.Public()} {
		der, err := x509.CreateCertificate(rand.Reader, c, &root, public, key)
		p.must(nil, err)
		if text := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})); c == &own {
			chain = text + chain
		} else {
			chain += text
		}
	}
	return chain
}

// TestARevokedAuthorityStaysSo: another certificate for its key would make good again all that it has issued.
func TestARevokedAuthorityStaysSo(t *testing.T) {
	p := newPKI(t)
	_, first := p.parsed(p.issue("dns:www.example.com"))
	p.must(nil, p.authority("ca", issuer.Authority{Issuer: "root"}))
	p.revoke(p.Admin, "root", first, "superseded")
	_, second := p.parsed(p.issue("dns:www.example.com"))
	p.must(nil, p.authority("ca", issuer.Authority{Issuer: "root"}))
	_, third := p.parsed(p.issue("dns:www.example.com"))

	p.revoke(p.Admin, "root", second, "")
	_, err := p.issue("dns:www.example.com")
	refusedWith(t, "under its other certificate", err, "is revoked")
	if c, err := p.n1.Certificate(p.ctx, p.Admin, "root", third.SerialNumber.Text(16)); err != nil || !c.Revoked() {
		t.Errorf("its other certificate stays good: %v", err)
	}
	refusedWith(t, "certified again", p.authority("ca", issuer.Authority{Issuer: "root"}), "rotate the CA's key")
	csr, err := p.n1.Request(p.ctx, p.Admin, "ca", []fsm.Label{{Name: "CN", Value: "The ca"}}, false)
	p.must(nil, err)
	_, err = p.n1.IssueAuthority(p.ctx, p.Admin, vaulttest.Request(), issuer.Authority{Issuer: "root", Subject: issuer.Subject{CSR: csr.Text}})
	refusedWith(t, "by a request", err, "generate another key")
	_, err = p.n1.Set(p.ctx, p.Admin, vaulttest.Request(), "ca", nil, p.underRoot(first))
	refusedWith(t, "under another root", err, "is revoked")
}

// TestARevokedRootIssuesNoMore, and says so. That holds for its first certificate too, which is older than the root's record.
func TestARevokedRootIssuesNoMore(t *testing.T) {
	p := newPKI(t)
	leaf, err := p.issue("dns:www.example.com")
	p.must(nil, err)
	_, err = p.n1.Revoke(p.ctx, p.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "root", Certificate: leaf.Chain[strings.LastIndex(leaf.Chain, "-----BEGIN"):]})
	p.must(nil, err)
	_, err = p.n1.IssueAuthority(p.ctx, p.Admin, vaulttest.Request(), issuer.Authority{Issuer: "root", Subject: p.csr(x509.CertificateRequest{Subject: pkix.Name{CommonName: "Next"}})})
	refusedWith(t, "another intermediate", err, "is revoked")
	root, err := p.n1.Get(p.ctx, p.Admin, "root")
	p.must(nil, err)
	if _, urgent := root.Warnings(); !strings.Contains(strings.Join(urgent, "\n"), "version 1 of root is revoked") {
		t.Errorf("the warnings are %q", urgent)
	}
}

// TestAnotherRootIsNoOfficersChoice: it has no name constraints, and whoever fetches the root would trust it.
func TestAnotherRootIsNoOfficersChoice(t *testing.T) {
	p := newPKI(t)
	_, ca := p.parsed(p.issue("dns:www.example.com"))
	officer, chain := p.Client(fsm.RoleUser, "olga"), p.underRoot(ca)
	p.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: "olga", Actions: []string{"security-officer"}, Scope: "ca"}}}})
	_, err := p.n1.Set(p.ctx, officer, vaulttest.Request(), "ca", nil, chain)
	refusedWith(t, "an officer", err, "key.issue-ca")
	p.Propose(fsm.RequireApproval{Rule: fsm.Approval{Operation: "update", Quorum: 1}})
	_, err = p.n1.Set(p.ctx, p.Admin, vaulttest.Request(), "ca", nil, chain)
	refusedWith(t, "an administrator alone", err, "nothing was done yet")
	p.must(nil, p.authority("ca", issuer.Authority{Issuer: "root"}))
}

// TestNoCertificateOutlastsTheKeyThatCouldRevokeIt, as far as its end is planned. Else whoever revokes is told.
func TestNoCertificateOutlastsTheKeyThatCouldRevokeIt(t *testing.T) {
	p := newPKI(t)
	end := time.Now().Add(48 * time.Hour)
	p.Propose(fsm.UpdateKey{Name: "ca", DeactivateAt: new(fsm.TimeOf(end))})
	leaf, ca := p.parsed(p.issue("dns:www.example.com"))
	if leaf.NotAfter.After(end) {
		t.Errorf("it lasts until %s", leaf.NotAfter)
	}
	p.status(p.n1, leaf, ca)
	p.Propose(fsm.ChangeKey{Name: "ca", Action: fsm.ActionDeactivate, Reason: "too soon"})
	query, _ := ocsp.CreateRequest(leaf, ca, nil)
	_, err := p.n1.Published(p.ctx, nil, "ca", "-/ocsp", query)
	refusedWith(t, "what was signed before", err, "signs nothing")
	if done := p.revoke(p.Admin, "ca", leaf, ""); !strings.Contains(done.Warning, "no verifier") {
		t.Errorf("the warning is %q", done.Warning)
	}
}

// TestAThiefCanPoseAsAProvider whose server is trusted by a root above the stolen authority. A revocation does not end that.
func TestAThiefCanPoseAsAProvider(t *testing.T) {
	p := newPKI(t)
	p.must(p.n1.Set(p.ctx, p.Admin, vaulttest.Request(), "root", new("http://pki.example.com/ca/root"), ""))
	ca, err := p.n1.Get(p.ctx, p.Admin, "ca")
	p.must(nil, err)
	chain := ca.Chains[0].Certificates
	for name, certificates := range map[string][][]byte{"sso": chain[1:], "public": nil} {
		p.Propose(fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: name, Certificates: certificates, MaxLife: time.Hour,
			Provider: &fsm.Provider{Issuer: "https://" + name + ".example", Audience: "conclave", SubjectClaim: "sub", IdentityClaim: "email"}}})
	}
	p.Propose(fsm.ChangeKey{Name: "ca", Action: fsm.ActionCompromise, Reason: "stolen"})
	own, err := x509.ParseCertificate(chain[0])
	p.must(nil, err)
	p.revoke(p.Admin, "root", own, fsm.CauseCACompromise)
	ca, err = p.n1.Get(p.ctx, p.Admin, "ca")
	p.must(nil, err)
	if _, urgent := ca.Warnings(); len(urgent) != 1 || !strings.Contains(urgent[0],
		"impersonate the provider sso") || strings.Contains(urgent[0], "public") {
		t.Errorf("%q", urgent)
	}
}

// TestARuleWarnsOfARevokedAuthority, unless its certificate was only replaced.
func TestARuleWarnsOfARevokedAuthority(t *testing.T) {
	for cause, want := range map[fsm.Cause]string{"superseded": "",
		"cessation-of-operation": `the CA "CN=The ca" is revoked by root (cessation-of-operation)`} {
		p := newPKI(t)
		own := p.trustRoot()
		p.revoke(p.Admin, "root", own, cause)
		if got, _, _ := strings.Cut(issuer.TrustWarnings(p.Node("n1").Control.State())["corp"], ";"); got != want {
			t.Errorf("%s: %q, want %q", cause, got, want)
		}
	}
}

// trustRoot makes the rule corp for all below the root, and returns the certificate of the authority below it.
func (p pki) trustRoot() *x509.Certificate {
	p.t.Helper()
	ca, err := p.n1.Get(p.ctx, p.Admin, "ca")
	p.must(nil, err)
	chain := ca.Chains[0].Certificates
	p.Propose(fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: "corp", Certificates: chain[1:], MaxLife: time.Hour, Match: "cn:{name}", Identity: "{name}"}})
	own, err := x509.ParseCertificate(chain[0])
	p.must(nil, err)
	return own
}

// BenchmarkWarnings of a list, by the number of stolen authorities. The time for each of them must not grow with their number.
func BenchmarkWarnings(b *testing.B) {
	for _, stolen := range []int{20, 200} {
		b.Run(fmt.Sprint(stolen), func(b *testing.B) {
			p := newPKI(b)
			p.trustRoot()
			for n := range stolen {
				name := fsm.KeyName(fmt.Sprintf("ca-%d", n))
				p.must(nil, p.authority(name, issuer.Authority{Issuer: "root"}))
				p.Propose(fsm.ChangeKey{Name: name, Action: fsm.ActionCompromise, Reason: "stolen"})
			}
			for b.Loop() {
				page, _, _, err := p.n1.List(p.ctx, p.Admin, "", 1000)
				p.must(nil, err)
				for _, one := range page {
					one.Warnings()
				}
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*stolen), "µs/authority")
		})
	}
}

// TestOneWarningHidesNoOther: a rule names each authority, and of two revocations of one key the theft counts.
func TestOneWarningHidesNoOther(t *testing.T) {
	for _, raised := range []int{0, 1} {
		p := newPKI(t)
		own := []*x509.Certificate{p.trustRoot()}
		p.must(nil, p.authority("other", issuer.Authority{Issuer: "other", PathLength: 1}))
		p.must(nil, p.authority("ca", issuer.Authority{Issuer: "root"}))
		own = append(own, p.trustRoot())
		slices.SortFunc(own, func(a, b *x509.Certificate) int { return a.SerialNumber.Cmp(b.SerialNumber) })
		p.must(nil, p.authority("ca", issuer.Authority{Issuer: "other"}))
		p.revoke(p.Admin, "root", own[0], "cessation-of-operation") // and with it the second
		p.revoke(p.Admin, "root", own[raised], fsm.CauseCACompromise)
		root, err := p.n1.Get(p.ctx, p.Admin, "root")
		p.must(nil, err)
		if _, urgent := root.Warnings(); len(urgent) != 1 || !strings.Contains(urgent[0], "other has not revoked") {
			t.Errorf("%q", urgent)
		}
		p.Propose(fsm.ChangeKey{Name: "root", Action: fsm.ActionCompromise, Reason: "stolen"})
		if got := issuer.TrustWarnings(p.Node("n1").Control.State())["corp"]; !strings.Contains(got, "The root") || !strings.Contains(got, `"CN=The ca" is revoked by root (ca-compromise)`) {
			t.Errorf("the rule says %q", got)
		}
	}
}

// TestAWarningNamesFiveAuthorities and counts the others.
func TestAWarningNamesFiveAuthorities(t *testing.T) {
	p := newPKI(t)
	p.trustRoot()
	for stolen := 1; stolen <= 7; stolen++ {
		name := fsm.KeyName(fmt.Sprintf("ca-%d", stolen))
		p.must(nil, p.authority(name, issuer.Authority{Issuer: "root"}))
		p.Propose(fsm.ChangeKey{Name: name, Action: fsm.ActionCompromise, Reason: "stolen"})
		got := issuer.TrustWarnings(p.Node("n1").Control.State())["corp"]
		counts := strings.Contains(got, fmt.Sprintf("; %d more ", stolen-5))
		if strings.Count(got, "the CA ") != min(stolen, 5) || counts != (stolen > 5) || !strings.Contains(got, "the rule corp refuses") {
			t.Errorf("with %d stolen: %s", stolen, got)
		}
	}
}
