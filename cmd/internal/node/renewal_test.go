package node

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/certs/certname"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
)

const renewedLeafLife = 10 * oneDay

// renewingCA is a cluster in which "ca" renews itself under "root" in the name of the user pat, and a verifier that trusts the
// root. The first renewal is due on day 21, and the others every 21 days.
type renewingCA struct {
	*world
	pass    func(time.Duration)
	request func() fsm.RequestID

	root, first *x509.Certificate
	crls        []*x509.RevocationList // of the last poll
	leaves      []polledLeaf
}

type polledLeaf struct {
	own, ca *x509.Certificate
	revoked bool
}

func newRenewingCA(w *world) *renewingCA {
	r := &renewingCA{world: w}
	r.pass, r.request = w.epochs()
	w.persistent = true
	w.unsealed(3)
	r.root = r.newCA("root", issuer.Authority{PathLength: 1})
	r.first = r.newCA("ca", issuer.Authority{
		Life: 40 * oneDay, Permitted: []string{"dns:example.com"}, Usages: []string{"server"}, Policies: []string{"1.2.3"},
	})
	template := webTemplate
	template.Life = renewedLeafLife
	_, err := r.issuers().SetTemplate(w.ctx(), w.admin, r.request(), "ca", template)
	w.must(err)
	pat := r.credential()
	r.do(fsm.ChangeGrants{Add: []fsm.Grant{patMay("ca", "key.issue-ca", "key.rotate", "key.set-issuer")}})
	if _, err = r.issuers().OrderRenewal(w.ctx(), pat, r.request(), "ca", 0); err == nil {
		w.t.Fatal("the order needs no right on the parent")
	}
	r.do(fsm.ChangeGrants{Add: []fsm.Grant{patMay("root", "key.issue-ca")}})
	_, err = r.issuers().OrderRenewal(w.ctx(), pat, r.request(), "ca", 0)
	w.must(err)
	return r
}

func patMay(scope fsm.Scope, actions ...string) fsm.Grant {
	return fsm.Grant{Rule: fsm.Rule{Who: "pat", Actions: actions, Scope: scope}}
}

// credential gives pat a certificate for 60 days.
func (r *renewingCA) credential() policy.Principal {
	id := r.request()
	cert, _, _, err := r.leader().vault.Members.IssueCertificate(r.ctx(), r.admin, id, r.asks(r.admin, id, fsm.RoleUser, "pat", 60*oneDay))
	r.must(err)
	return policy.Principal{ID: fsm.ActorOf(r.clusterID(), fsm.RoleUser, "pat"), Credential: members.CredentialOf(cert)}
}

func (r *renewingCA) issuers() *issuer.Keeper { return r.node("n3").vault.Issuers }
func (r *renewingCA) state() *fsm.State       { return r.node("n3").replica.State() }
func (r *renewingCA) now() time.Time          { return r.leader().vault.Control.Now() }

func (r *renewingCA) do(c fsm.Command) {
	_, err := r.node("n3").vault.Control.Order(r.ctx(), r.admin, r.request(), c)
	r.must(err)
}

func (r *renewingCA) parse(text string) *x509.Certificate {
	block, _ := pem.Decode([]byte(text))
	c, err := x509.ParseCertificate(block.Bytes)
	r.must(err)
	return c
}

func (r *renewingCA) newCA(name fsm.KeyName, a issuer.Authority) *x509.Certificate {
	r.plan(r.leader(), vault.NewKey{Name: name, Algorithm: hsm.ECDSAP256, Issues: fsm.IssuesX509})
	a.Issuer = "root"
	a.Key = name
	a.Name = []fsm.Label{{Name: "CN", Value: string(name)}}
	signed, err := r.issuers().IssueAuthority(r.ctx(), r.admin, r.request(), a)
	r.must(err)
	_, err = r.issuers().Set(r.ctx(), r.admin, r.request(), name, new("http://pki.example.com/ca/"+string(name)), signed.Text+signed.Chain)
	r.must(err)
	return r.parse(signed.Text)
}

func (r *renewingCA) skip(days int) {
	r.pass(time.Duration(days)*oneDay + time.Minute)
	time.Sleep(3 * time.Second) // of the bubble's clock: the scheduler looks every second
}

// day polls, and a day later verifies a new leaf and all earlier ones with those CRLs. Every third leaf is revoked when it is old.
func (r *renewingCA) day() {
	r.poll()
	r.skip(1)
	csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: r.certificateRequest()})
	order := issuer.Order{Issuer: "ca", Template: "web", Names: webOrder.Names}
	issued, err := r.issuers().IssueX509(r.ctx(), r.admin, r.request(), order, issuer.Subject{CSR: string(csr)})
	r.must(err)
	r.leaves = append(r.leaves, polledLeaf{own: r.parse(issued.Text), ca: r.parse(issued.Chain)})
	for _, l := range r.leaves {
		if l.own.NotAfter.After(r.now()) {
			r.verify(l)
		}
	}
	if n := len(r.leaves) - 6; n%3 == 1 {
		revocation := issuer.Revocation{Issuer: "ca", Serial: r.leaves[n].own.SerialNumber.Text(16), Cause: "superseded"}
		_, err := r.issuers().Revoke(r.ctx(), r.admin, r.request(), revocation)
		r.must(err)
		r.leaves[n].revoked = true
	}
}

func (r *renewingCA) poll() {
	r.crls = nil
	d, err := r.issuers().Published(r.ctx(), nil, "ca", "-/crls.pem", nil)
	r.must(err)
	for block, rest := pem.Decode(d.Body); block != nil; block, rest = pem.Decode(rest) {
		crl, err := x509.ParseRevocationList(block.Bytes)
		r.must(err)
		r.crls = append(r.crls, crl)
	}
}

func (r *renewingCA) verify(l polledLeaf) {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: r.now()}
	options.Roots.AddCert(r.root)
	options.Intermediates.AddCert(l.ca)
	_, err := l.own.Verify(options)
	r.must(err)
	terms := func(c *x509.Certificate) string {
		return fmt.Sprint(strings.TrimSuffix(c.Subject.String(), " "+certname.Suffix(c.RawSubjectPublicKeyInfo)),
			issuer.LimitsOf(c), c.Policies, c.KeyUsage, c.CRLDistributionPoints, c.NotAfter.Sub(c.NotBefore))
	}
	at := slices.IndexFunc(r.crls, func(crl *x509.RevocationList) bool { return bytes.Equal(crl.AuthorityKeyId, l.own.AuthorityKeyId) })
	listed := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(l.own.SerialNumber) == 0 }
	switch day := len(r.leaves); {
	case !l.ca.Equal(r.first) && bytes.Equal(l.ca.RawSubject, r.first.RawSubject):
		r.t.Fatalf("day %d: two generations have the subject %s", day, l.ca.Subject)
	case terms(l.ca) != terms(r.first):
		r.t.Fatalf("day %d: the CA has %s, and had %s", day, terms(l.ca), terms(r.first))
	case l.own.NotAfter.Sub(l.own.NotBefore) < renewedLeafLife:
		r.t.Fatalf("day %d: a leaf is cut short", day)
	case at < 0 || r.crls[at].CheckSignatureFrom(l.ca) != nil || r.crls[at].NextUpdate.Before(r.now()):
		r.t.Fatalf("day %d: the verifier has no CRL for %s", day, l.own.CRLDistributionPoints)
	case slices.ContainsFunc(r.crls[at].RevokedCertificateEntries, listed) != l.revoked:
		r.t.Fatalf("day %d: the CRL is wrong about a leaf (revoked: %t)", day, l.revoked)
	}
}

func (r *renewingCA) hasVersions(versions int, primary fsm.Version) {
	r.t.Helper()
	if k := r.state().KeyRecord("ca"); len(k.Versions) != versions || k.Primary != primary {
		r.t.Fatalf("version %d of %d is primary, want %d of %d", k.Primary, len(k.Versions), primary, versions)
	}
}

func TestADailyPollerFollowsARenewingCA(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		r := newRenewingCA(w)
		for day := 1; day <= 120; day++ {
			r.day()
			ca, err := r.issuers().Get(w.ctx(), w.admin, "ca")
			w.must(err)
			if byVersion, urgent := ca.Warnings(); len(byVersion)+len(urgent) > 0 {
				t.Fatalf("day %d: %v %v", day, byVersion, urgent)
			}
			if day%50 == 0 {
				r.credential()
			}
			if day == 21 || day == 41 || day == 66 { // while a successor waits, before a renewal, and after a switch
				id := w.leader().id
				w.kill(id)
				p := w.restart(id)
				w.within(time.Minute, "it is unsealed", func() bool { return p.vault.Seal.MayUse(p.replica.State()) == nil })
				w.serving(3)
			}
		}
		r.hasVersions(6, 6)
		w.becomes(time.Second, "ca", 4, fsm.StateDeactivated)
	})
}

func TestARenewalWaitsForItsOwnersRightsAndForAnUnseal(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		r := newRenewingCA(w)
		deny := patMay("root", "key.issue-ca")
		deny.Deny = true
		r.do(fsm.ChangeGrants{Add: []fsm.Grant{deny}})
		r.skip(22)
		r.hasVersions(1, 1)
		why := policy.RenewalObstacle(r.state(), r.state().KeyRecord("ca"), fsm.TimeOf(r.now()))
		if !strings.Contains(why, "pat, may not use issue-ca on root; to take the order over: conclave ca create ca --auto-renew") {
			t.Fatal(why)
		}
		w.awaitAlert(w.leader(), "renewals-blocked")

		r.do(fsm.DrainNode{Node: w.leader().id})
		_, err := r.issuers().OrderRenewal(w.ctx(), w.admin, r.request(), "ca", 0)
		w.must(err)
		w.becomes(time.Minute, "ca", 2, fsm.StatePreActive)

		r.do(fsm.SealCluster{Reason: "test"})
		r.skip(3)
		r.hasVersions(2, 1)
	})
}

// trust has the rule "corp" name these CAs.
func (r *renewingCA) trust(cas ...[]byte) {
	rule := fsm.ForeignAuthority{Name: "corp", Match: "dns:{name}.example.com", Identity: "{name}", MaxLife: time.Hour, Certificates: cas}
	r.do(fsm.TrustAuthority{Authority: rule})
}

func TestNeitherARenewalNorASwitchLocksOutTheClustersClients(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		r := newRenewingCA(w)
		r.trust(r.first.Raw)
		due, _ := r.state().Schedule().NextRenewal(r.state().KeyRecord("ca"), fsm.TimeOf(r.now()))
		dates := slices.Collect(calendar.Calendar{State: r.state(), Now: fsm.TimeOf(r.now())}.Within(calendar.Month))
		if !slices.ContainsFunc(dates, func(e calendar.Entry) bool { return e.Kind == calendar.CARenewal && e.At == due }) {
			t.Fatalf("the calendar lacks the blocked renewal of %s: %+v", due, dates)
		}
		r.skip(22)
		r.hasVersions(1, 1)
		w.awaitAlert(w.leader(), "renewals-blocked")
		r.trust(r.first.Raw, r.root.Raw)
		r.skip(1)
		w.becomes(time.Hour, "ca", 2, fsm.StatePreActive)

		r.trust(r.first.Raw)
		for range 4 {
			r.skip(1)
		}
		r.hasVersions(2, 1)
		if step, _ := policy.BlockedRenewalStep(r.state(), r.state().KeyRecord("ca"), fsm.TimeOf(r.now())); !step.Near ||
			!strings.Contains(step.Obstacle, "version 2 waits, because the trust rule corp") {
			t.Fatalf("%+v", step)
		}
		next, _ := r.state().Issuers().Of("ca").Chain(2)
		r.trust(r.first.Raw, next.Certificates[0])
		r.skip(1)
		w.becomes(time.Hour, "ca", 2, fsm.StateActive)
	})
}
