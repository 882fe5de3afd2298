package issuer_test

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"math/big"
	"slices"
	"testing"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// askAll sends one request about several certificates.
func (p pki) askAll(ca *x509.Certificate, all ...*x509.Certificate) []byte {
	p.t.Helper()
	var joined, one struct {
		Body struct{ List []asn1.RawValue }
	}
	for _, c := range all {
		query, err := ocsp.CreateRequest(c, ca, nil)
		p.must(nil, err)
		p.must(asn1.Unmarshal(query, &one))
		joined.Body.List = append(joined.Body.List, one.Body.List...)
	}
	query, err := asn1.Marshal(joined)
	p.must(nil, err)
	d, err := p.n2.Published(p.ctx, nil, "ca", "-/ocsp", query)
	p.must(nil, err)
	return d.Body
}

func TestOCSPAnswersEveryCertificate(t *testing.T) {
	p := newPKI(t)
	kept, ca := p.parsed(p.issue("dns:www.example.com"))
	lost, _ := p.parsed(p.issue("dns:shop.example.com"))
	never := &x509.Certificate{SerialNumber: big.NewInt(7)}
	expect := func(want ...int) {
		t.Helper()
		all := []*x509.Certificate{never, kept, lost}
		body := p.askAll(ca, all...)
		for n, c := range all {
			if answer, err := ocsp.ParseResponseForCert(body, c, ca); err != nil || answer.Status != want[n] {
				t.Errorf("certificate %d: %+v, %v", n, answer, err)
			}
		}
	}
	expect(ocsp.Unknown, ocsp.Good, ocsp.Good)
	p.must(p.n1.Revoke(p.ctx, p.web, vaulttest.Request(), issuer.Revocation{Issuer: "ca", Serial: lost.SerialNumber.Text(16)}))
	expect(ocsp.Unknown, ocsp.Good, ocsp.Revoked)
	if body := p.askAll(ca, never, never); !bytes.Equal(body, ocsp.UnauthorizedErrorResponse) {
		t.Errorf("only unknown certificates: %x", body)
	}
	huge := &x509.Certificate{SerialNumber: new(big.Int).Lsh(big.NewInt(1), 200)}
	for _, all := range [][]*x509.Certificate{slices.Repeat([]*x509.Certificate{kept}, 101), {kept, huge}, nil} {
		if body := p.askAll(ca, all...); !bytes.Equal(body, ocsp.MalformedRequestErrorResponse) {
			t.Errorf("%d certificates: %.20x", len(all), body)
		}
	}
}

func TestAPlanIsCheckedForItsCaller(t *testing.T) {
	p := newPKI(t)
	plan := issuer.Plan{Name: "next", Issues: fsm.IssuesX509}
	plan.Certificate = &issuer.Authority{Issuer: "root", Name: []fsm.Label{{Name: "CN", Value: "Next"}}}
	p.must(p.n2.Check(p.ctx, p.Admin, plan))
	_, err := p.n2.Check(p.ctx, p.web, plan)
	refusedWith(t, "a user", err, "not permitted")
	rule := fsm.Rule{Who: "web", Actions: []string{"key.issue-ca", "key.set-issuer"}, Scope: "next"}
	p.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}})
	_, err = p.n1.Check(p.ctx, p.web, plan)
	refusedWith(t, "a user without a right to the parent", err, "key.issue-ca")
	plan.Certificate.Issuer = "next"
	p.must(p.n1.Check(p.ctx, p.web, plan))
	plan.Certificate.Issuer = "ca"
	_, err = p.n2.Check(p.ctx, p.Admin, plan)
	refusedWith(t, "below the last level", err, "allows 0 levels")
}

func TestOCSPDoesNotCallAStolenKeyGood(t *testing.T) {
	p := newPKI(t)
	_, ca := p.parsed(p.issue("dns:www.example.com"))
	chain, _ := p.Node("n1").Control.State().Issuers().Signing("root")
	root, err := x509.ParseCertificate(chain.Certificates[0])
	p.must(nil, err)
	query, err := ocsp.CreateRequest(ca, root, nil)
	p.must(nil, err)
	wantStatus := func(want int) {
		t.Helper()
		d, err := p.n1.Published(p.ctx, &p.Admin, "root", "-/ocsp", query)
		p.must(nil, err)
		if answer, err := ocsp.ParseResponseForCert(d.Body, ca, root); err != nil || answer.Status != want {
			t.Errorf("%+v, %v; want status %d", answer, err, want)
		}
	}
	wantStatus(ocsp.Good)
	p.Propose(fsm.ChangeKey{Name: "ca", Action: fsm.ActionCompromise, Reason: "stolen"})
	wantStatus(ocsp.Revoked)
}
