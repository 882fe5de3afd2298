package issuer_test

import (
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// TestACompromisedKeyGetsNoCertificate, however it is asked for. But to store somebody's public key and report it takes nothing from its holder.
func TestACompromisedKeyGetsNoCertificate(t *testing.T) {
	p := newPKI(t)
	n := p.Node("n1")
	w := signingWorld{Cluster: p.Cluster, Node: n, t: t}
	w.create("ssh", fsm.IssuesSSH, hsm.ECDSAP256, fsm.Template{Names: []string{"user:deploy"}})

	own, partners := vaulttest.NewKey(t), vaulttest.NewKey(t)
	to, err := n.Keys.CreateImportKey(p.ctx, p.Admin, "own", hsm.ECDSAP256, hsm.FormRSA)
	w.want(err, "")
	public, _ := x509.ParsePKIXPublicKey(to.PublicKey)
	private, _ := x509.MarshalPKCS8PrivateKey(own)
	wrapped, err := keywrap.WrapRSA(public.(*rsa.PublicKey), private)
	w.want(err, "")
	_, _, err = n.Keys.Import(p.ctx, p.Admin, vaulttest.Request(), vault.NewKey{Name: "own", Algorithm: hsm.ECDSAP256},
		vault.Wrapped{ImportKey: to.ID, Bytes: wrapped})
	w.want(err, "")
	spki, _ := x509.MarshalPKIXPublicKey(partners.Public())
	_, _, err = n.Keys.ImportPublic(p.ctx, p.Admin, vaulttest.Request(), vault.NewKey{Name: "partner", Algorithm: hsm.ECDSAP256}, spki)
	w.want(err, "")
	for _, name := range []fsm.KeyName{"own", "partner"} {
		_, _, err = n.Keys.Order(p.ctx, p.Admin, vaulttest.Request(), name, fsm.ChangeKey{Name: name, Action: fsm.ActionCompromise, Reason: "test"})
		w.want(err, "")
	}

	const says = "recorded as compromised"
	request := x509.CertificateRequest{Subject: pkix.Name{CommonName: "www.example.com"}}
	_, err = p.n1.IssueX509(p.ctx, p.web, vaulttest.Request(), byWeb, csrBy(t, own, request))
	refusedWith(t, "a server", err, says)
	_, err = p.n1.IssueAuthority(p.ctx, p.Admin, vaulttest.Request(), issuer.Authority{Issuer: "root", Subject: csrBy(t, own, request)})
	refusedWith(t, "an authority", err, says)
	_, err = w.ssh(p.Admin, "ssh", sshPublic(t, own.Public()))
	refusedWith(t, "ssh", err, says)

	p.must(p.n1.IssueX509(p.ctx, p.web, vaulttest.Request(), byWeb, csrBy(t, partners, request)))
	p.must(w.ssh(p.Admin, "ssh", sshPublic(t, partners.Public())))
}

// TestAnAuthorityBelowAStolenOneIsCounted until it is suspended, and so is one that was revoked. It goes on issuing, with a warning.
func TestAnAuthorityBelowAStolenOneIsCounted(t *testing.T) {
	p := newPKI(t)
	counts := func(want int) {
		t.Helper()
		got := 0
		issuers := p.Node("n1").Control.State().Issuers()
		for _, i := range issuers.All() {
			if issuers.Distrusted(i.Key) {
				got++
			}
		}
		if got != want {
			t.Errorf("%d are counted, want %d", got, want)
		}
	}
	order := func(name fsm.KeyName, a fsm.Action) {
		t.Helper()
		_, _, err := p.Node("n1").Keys.Order(p.ctx, p.Admin, vaulttest.Request(), name, fsm.ChangeKey{Name: name, Action: a, Reason: "test"})
		p.must(nil, err)
	}
	counts(0)
	_, ca := p.parsed(p.issue("dns:www.example.com"))
	order("root", fsm.ActionCompromise)
	counts(1)
	if c, err := p.issue("dns:www.example.com"); err != nil || !strings.Contains(c.Warning, "version 1 of root") {
		t.Errorf("warning %q, %v", c.Warning, err)
	}
	p.must(p.n1.Revoke(p.ctx, p.Admin, vaulttest.Request(), issuer.Revocation{Issuer: "root", Serial: ca.SerialNumber.Text(16)}))
	counts(1)
	order("ca", fsm.ActionSuspend)
	counts(0)
}
