package node

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
)

// issuing is a cluster that n1 leads, with the X.509 CA "pki". The user web may issue by its template "web".
type issuing struct {
	*world
	n1, n3 *process
	web    policy.Principal
	csr    string
}

var (
	webTemplate = fsm.Template{Name: "web", Names: []string{"dns:*.example.com"}, Usages: []string{"server"}}
	webGrant    = fsm.Grant{Rule: fsm.Rule{Who: "web", Actions: []string{"key.issue"}, Scope: "pki"}}
	webOrder    = issuer.Order{Issuer: "pki", Template: "web", Names: []string{"dns:www.example.com"}}
)

func (w *world) issuing() issuing {
	n1 := w.unsealed(3)
	class, _ := n1.replica.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.Revision = "authorities", 0
	_, _, err := n1.vault.Classes.Create(w.ctx(), w.admin, request(), class)
	w.must(err)
	key := vault.NewKey{Name: "pki", Class: class.Name, Algorithm: hsm.ECDSAP256, Issues: fsm.IssuesX509}
	_, _, err = n1.vault.Keys.Create(w.ctx(), w.admin, request(), key)
	w.must(err)
	root := issuer.Authority{Issuer: "pki", Subject: issuer.Subject{Key: "pki"}, Name: []fsm.Label{{Name: "CN", Value: "Example"}}}
	signed, err := n1.vault.Issuers.IssueAuthority(w.ctx(), w.admin, request(), root)
	w.must(err)
	_, err = n1.vault.Issuers.Set(w.ctx(), w.admin, request(), "pki", nil, signed.Text)
	w.must(err)
	_, err = n1.vault.Issuers.SetTemplate(w.ctx(), w.admin, request(), "pki", webTemplate)
	w.must(err)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, w.newKey())
	w.must(err)
	i := issuing{world: w, n1: n1, n3: w.node("n3"), web: w.principal(fsm.RoleUser, "web")}
	i.csr = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}))
	i.order(fsm.ChangeGrants{Add: []fsm.Grant{webGrant}})
	time.Sleep(2 * waitTime) // of the bubble's clock: long after the election
	return i
}

func (w *world) principal(role fsm.Role, name string) policy.Principal {
	w.t.Helper()
	id := request()
	cert, _, _, err := w.node("n1").vault.Members.IssueCertificate(w.ctx(), w.admin, id, w.asks(w.admin, id, role, name, time.Hour))
	w.must(err)
	return policy.Principal{ID: fsm.ActorOf(w.clusterID(), role, name), Credential: members.CredentialOf(cert)}
}

func (i issuing) order(cmd fsm.Command) {
	i.t.Helper()
	_, err := i.n1.vault.Control.Order(i.ctx(), i.admin, request(), cmd)
	i.must(err)
}

func (i issuing) issue(p *process, id fsm.RequestID) (issuer.Certificate, error) {
	return p.vault.Issuers.IssueX509(i.ctx(), i.web, id, webOrder, issuer.Subject{CSR: i.csr})
}

// behind stops the state machine of n3 for a second.
func (i issuing) behind() {
	i.gates["n3"].close()
	time.AfterFunc(time.Second, i.gates["n3"].reopen)
}

// post calls a node as the administrator, from that node's own host.
func (i issuing) post(p *process, path string, body map[string]string) {
	i.t.Helper()
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{i.adminTLS}}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return p.host.Dial(ctx, p.cfg.API.Bind) },
	}
	text, err := json.Marshal(body)
	i.must(err)
	reply, err := (&http.Client{Transport: transport}).Post("https://vault"+path, "application/json", strings.NewReader(string(text)))
	i.must(err)
	text, err = io.ReadAll(reply.Body)
	i.must(errors.Join(err, reply.Body.Close()))
	if reply.StatusCode != http.StatusOK {
		i.t.Fatalf("%s: %s: %s", path, reply.Status, text)
	}
}

// The ACME server calls IssueX509 once for each certificate.
func TestACertificateCostsOneWrite(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		i := w.issuing()
		_, _, err := i.n1.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "ssh", Algorithm: hsm.Ed25519, Issues: fsm.IssuesSSH})
		w.must(err)
		_, err = i.n1.vault.Issuers.SetTemplate(w.ctx(), w.admin, request(), "ssh", fsm.Template{Name: "staff", Names: []string{"user:bob"}})
		w.must(err)
		public, err := ssh.NewPublicKey(w.newKey().Public())
		w.must(err)
		w.net.LayOut(clustertest.ThreeSites(), []string{"n1"}, []string{"n2"}, []string{"n3"})
		time.Sleep(time.Minute) // of the bubble's clock: the nodes have measured their links
		if !i.n1.cluster.IsLeader() {
			t.Fatal("n1 has lost its leadership")
		}
		// A round trip to the leader, and one from there to n2. Any further one adds at least 80 ms, which is over 30 % of each.
		minimum := map[fsm.NodeID]time.Duration{"n1": 80 * time.Millisecond, "n2": 160 * time.Millisecond, "n3": 260 * time.Millisecond}
		for name, issue := range map[string]func(*process){
			"our API":       func(p *process) { _, err := i.issue(p, request()); w.must(err) },
			"Vault's issue": func(p *process) { i.post(p, "/v1/pki/issue/web", map[string]string{"common_name": "a.example.com"}) },
			"Vault's sign": func(p *process) {
				i.post(p, "/v1/pki/sign/web", map[string]string{"common_name": "a.example.com", "csr": i.csr})
			},
			"Vault's SSH": func(p *process) {
				i.post(p, "/v1/ssh/sign/staff", map[string]string{"valid_principals": "bob", "public_key": string(ssh.MarshalAuthorizedKey(public))})
			},
		} {
			for id, least := range minimum {
				fastest := time.Hour // a write may have to wait for another message of Raft
				for range 5 {
					time.Sleep(330 * time.Millisecond)
					began := time.Now()
					issue(w.node(id))
					fastest = min(fastest, time.Since(began))
				}
				if fastest > least*13/10 {
					t.Errorf("%s at %s takes %s, and one write %s", name, id, fastest, least)
				}
			}
		}
	})
}

func TestANodeThatIsBehindKeepsToWhatWasAcknowledged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		restrict func(issuing)
		refusal  string
	}{
		"a removed grant": {func(i issuing) { i.order(fsm.ChangeGrants{Remove: []fsm.Rule{webGrant.Rule}}) }, "not permitted"},
		"a narrower template": {func(i issuing) {
			narrower := webTemplate
			narrower.Names = []string{"dns:*.example.net"}
			_, err := i.n1.vault.Issuers.SetTemplate(i.ctx(), i.admin, request(), "pki", narrower)
			i.must(err)
		}, "www.example.com"},
		"a suspended CA": {func(i issuing) {
			_, err := i.change(i.ctx(), i.n1, request(), "pki", fsm.ActionSuspend)
			i.must(err)
		}, "suspended"},
		"a revoked CA": {func(i issuing) {
			leaf, err := i.issue(i.n1, request())
			i.must(err)
			_, err = i.n1.vault.Issuers.Revoke(i.ctx(), i.admin, request(), issuer.Revocation{Issuer: "pki", Certificate: leaf.Chain})
			i.must(err)
		}, "revoked"},
		"a suspended subject key": {func(i issuing) {
			_, err := i.change(i.ctx(), i.n1, request(), "subject", fsm.ActionSuspend)
			i.must(err)
		}, "suspended"},
		"a compromised subject key": {func(i issuing) {
			_, err := i.change(i.ctx(), i.n1, request(), "subject", fsm.ActionCompromise)
			i.must(err)
		}, "compromised"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				i := w.issuing()
				i.order(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: "web", Actions: []string{string(fsm.ReadKey)}, Scope: "subject"}}}})
				issue := func() error {
					_, err := i.n3.vault.Issuers.IssueX509(w.ctx(), i.web, request(), webOrder, issuer.Subject{Key: "subject"})
					return err
				}
				i.behind()
				w.create(i.n1, "subject", hsm.ECDSAP256)
				w.must(issue()) // a key that the node has not heard of is no refusal
				i.behind()
				c.restrict(i)
				if err := issue(); !strings.Contains(fmt.Sprint(err), c.refusal) {
					t.Errorf("got %v, want a refusal with %q", err, c.refusal)
				}
			})
		})
	}
}

func TestARepeatAtANodeThatIsBehindSpendsNothing(t *testing.T) {
	t.Parallel()
	repeat := func(i issuing) {
		id := request()
		i.behind()
		first, err := i.issue(i.n1, id)
		i.must(err)
		if again, err := i.issue(i.n3, id); err != nil || again.Text != first.Text {
			i.t.Errorf("the repeat did not get the first certificate: %v", err)
		}
	}
	t.Run("nothing to spend", func(t *testing.T) {
		t.Parallel()
		inWorld(t, func(w *world) { repeat(w.issuing()) })
	})
	t.Run("a usage limit", func(t *testing.T) {
		t.Parallel()
		inWorld(t, func(w *world) {
			i := w.issuing()
			w.budget(i.n1, "pki", operations(1, 0))
			repeat(i)
		})
	})
	t.Run("an approval", func(t *testing.T) {
		t.Parallel()
		inWorld(t, func(w *world) {
			i, anna := w.issuing(), w.principal(fsm.RoleUser, "anna")
			_, err := i.n1.vault.Access.ChangeGroup(w.ctx(), w.admin, request(), "approvers", []string{"anna"}, nil, "test")
			w.must(err)
			class, _ := i.n1.replica.State().Classes().Get("authorities")
			class.Approvals = []fsm.Approval{{Operation: fsm.ApprovalUse, Quorum: 1, Groups: []string{"approvers"}}}
			_, _, err = i.n1.vault.Classes.Update(w.ctx(), w.admin, request(), class, class.Revision, "test")
			w.must(err)
			if _, err := i.issue(i.n1, request()); err == nil {
				t.Fatal("it was issued without an approval")
			}
			asked := i.n1.replica.State().Approvals().Requests()[0]
			key, _ := w.keys.Load(anna.Key)
			signature, err := warrant.Sign(key, warrant.VerdictMessage(asked.Hash(), true))
			w.must(err)
			_, err = i.n1.vault.Control.Order(w.ctx(), anna, request(), fsm.DecideRequest{ID: asked.ID(), Approve: true, Signature: signature})
			w.must(err)
			repeat(i)
			if all := i.n1.replica.State().Approvals().Requests(); len(all) != 1 {
				t.Errorf("there are %d requests for approval", len(all))
			}
		})
	})
}
