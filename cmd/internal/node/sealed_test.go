package node

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

// employ issues a client's certificate through a node and returns who it makes.
func (w *world) employ(p *process, role fsm.Role, name string) policy.Principal {
	w.t.Helper()
	return w.employFor(time.Hour, p, role, name)
}

func (w *world) employFor(life time.Duration, p *process, role fsm.Role, name string) policy.Principal {
	w.t.Helper()
	id := request()
	cert, _, _, err := p.vault.Members.IssueCertificate(w.ctx(), w.admin, id, w.asks(w.admin, id, role, name, life))
	w.must(err)
	return policy.Principal{ID: fsm.ActorOf(w.clusterID(), role, name), Credential: members.CredentialOf(cert)}
}

// asks is a request for a certificate as the caller's program makes it: with his signature, for a new key.
func (w *world) asks(by policy.Principal, id fsm.RequestID, role fsm.Role, name string, life time.Duration) members.CertificateRequest {
	w.t.Helper()
	q := members.CertificateRequest{Role: role, Name: name, CSR: w.certificateRequest(), Life: life, Returning: true}
	csr, err := x509.ParseCertificateRequest(q.CSR)
	w.must(err)
	_, q.Signature = w.grant(by, id, role, name, sha256.Sum256(csr.RawSubjectPublicKeyInfo), life)
	return q
}

// grant is what somebody signs for a certificate.
func (w *world) grant(by policy.Principal, id fsm.RequestID, role fsm.Role, name string, key fsm.Fingerprint, life time.Duration) (warrant.Warrant, warrant.Signature) {
	w.t.Helper()
	g := warrant.Warrant{Issuer: string(by.ID), Request: string(id), Role: string(role), Name: name, Key: key, Life: life, Returning: true}
	signature, err := g.Sign(w.key(by))
	w.must(err)
	return g, signature
}

// key is the private one of somebody whose certificate was issued here.
func (w *world) key(c policy.Principal) crypto.PrivateKey {
	w.t.Helper()
	key, known := w.keys.Load(c.Key)
	if !known {
		w.t.Fatalf("nobody has the key of %s", c.ID)
	}
	return key
}

// newKey makes a private key and remembers it.
func (w *world) newKey() crypto.Signer {
	w.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	w.must(err)
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	w.must(err)
	w.keys.Store(fsm.Fingerprint(sha256.Sum256(der)), key)
	return key
}

// certificateRequest is for a key that is nobody's yet.
func (w *world) certificateRequest() []byte {
	w.t.Helper()
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, w.newKey())
	w.must(err)
	return csr
}

// TestSealedNodesVoteReplicateAndLog: a cluster that was never unsealed admits nodes, issues certificates, survives its leader,
// and has it all in its log.
func TestSealedNodesVoteReplicateAndLog(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.form(3)
		w.employ(w.node("n2"), fsm.RoleUser, "eve")
		w.join("n4", w.node("n3"))
		w.serving(4)
		w.kill("n1")
		next := w.leader("n2", "n3", "n4")
		follower := w.followers()[0]
		w.within(5*time.Second, "the follower knows the new leader", func() bool { // until then it refuses, and a client asks again
			known, _ := follower.vault.Control.Proposer.Leader()
			return known == next.id
		})
		w.employ(follower, fsm.RoleUser, "mallory")
		w.restart(first.id)
		w.serving(4)
		for _, p := range w.live() {
			if !p.sealed() {
				t.Errorf("%s is not sealed", p.id)
			}
			if _, _, err := p.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "pay", Algorithm: hsm.Ed25519}); !errors.Is(err, hsm.ErrSealed) {
				t.Errorf("%s makes keys: %v", p.id, err)
			}
			if got := len(w.logged(p, "certificate.issue", "")); got != 3 { // the founder's too
				t.Errorf("%s has %d certificates in its log", p.id, got)
			}
			if got := len(w.logged(p, "node.admit", "")); got != 4 {
				t.Errorf("%s has %d admissions in its log", p.id, got)
			}
		}
		if next.id == first.id {
			t.Error("the dead node leads")
		}
	})
}

// TestJoinTokensAreForOneNodeOnce: whoever takes one from the wire gets nothing with it.
func TestJoinTokensAreForOneNodeOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.form(1)
		token := w.newToken("n2")
		invitation := w.invite("n2", first)
		forged := invitation
		forged.Secret = make([]byte, len(invitation.Secret))
		if _, err := w.knock("n2", token, forged, first); !errors.Is(err, control.ErrToken) {
			t.Errorf("a wrong secret: %v", err)
		}
		if _, err := w.knock("n3", token, invitation, first); !errors.Is(err, control.ErrToken) {
			t.Errorf("another name: %v", err)
		}
		m, err := w.knock("n2", token, invitation, first)
		w.must(err)
		again, err := w.knock("n2", token, invitation, first) // its answer may have been lost
		w.must(err)
		if string(again.GossipKey) != string(m.GossipKey) {
			t.Error("the repeat sealed the gossip key anew")
		}
		thief := w.newToken("n4")
		defer func() { w.must(thief.Close()) }()
		if _, err := w.knock("n2", thief, invitation, first); !errors.Is(err, control.ErrToken) {
			t.Errorf("another HSM: %v", err)
		}
		invitation = w.invite("n5", first)
		time.Sleep(time.Hour) // of the bubble's clock
		if _, err := w.knock("n5", thief, invitation, first); !errors.Is(err, control.ErrToken) {
			t.Errorf("an hour later: %v", err)
		}
		w.must(datadir.SaveMembership(w.config("n2").DataDir, m))
		w.must(token.Close())
		w.start("n2")
		w.serving(2)
	})
}

// TestAWrongShareIsRefusedAtOnceAndNamed: by the node that is called, before anybody else hears of it, and the log names the
// custodian.
func TestAWrongShareIsRefusedAtOnceAndNamed(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.form(3)
		w.genesis(first)
		alice, bob := w.custodians[0], w.custodians[1]
		entry := w.node("n2")
		id, err := w.ask(entry, alice)
		w.must(err)
		share, err := bob.Share(fsm.Roster{ClusterID: w.clusterID()})
		w.must(err)
		var wrong []ceremony.NodeShare
		roster, _ := first.replica.State().Roster()
		for _, n := range roster.Nodes {
			sealed, err := ceremony.SealToNode(n.ExchangeKey, w.shareInfo(id, n.ID, "alice"), share.Encode())
			w.must(err)
			wrong = append(wrong, ceremony.NodeShare{Node: n.ID, Sealed: sealed})
		}
		_, err = w.submit(entry, alice, id, wrong)
		if !errors.Is(err, control.ErrShare) || !strings.Contains(err.Error(), "alice") {
			t.Errorf("bob's share from alice: %v", err)
		}
		refused := w.refusedShares(first, "custodian/alice")
		if len(refused) != 1 || refused[0].Detail != "node=n2" || refused[0].Reason == "" {
			t.Errorf("events: %+v", refused)
		}
		right := w.bundle(entry, bob, id)
		if _, err := entry.vault.Seal.SubmitShare(w.ctx(), w.admin, id, "bob", right, alice.Sign(ceremony.BundleMessage(id, "bob", right))); !errors.Is(err, control.ErrShare) {
			t.Errorf("a bundle signed by another: %v", err)
		}
		w.unseal(w.ids()...)
	})
}

// TestAShareForOneNodeUnsealsOneNode: the others hear of the ceremony and stay as they are.
func TestAShareForOneNodeUnsealsOneNode(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.genesis(w.form(3))
		for _, who := range w.custodians[1:] {
			_, err := w.give(w.node("n2"), who, "n2")
			w.must(err)
		}
		if w.node("n2").sealed() || !w.node("n1").sealed() || !w.node("n3").sealed() {
			t.Error("not n2 alone was unsealed")
		}
		w.create(w.node("n2"), "pay", hsm.Ed25519)
		if _, err := w.node("n3").vault.Crypto.Sign(w.ctx(), w.admin, "pay", 0, message(1)); !errors.Is(err, hsm.ErrSealed) {
			t.Errorf("the sealed n3: %v", err)
		}
		verdicts, err := w.give(w.node("n3"), w.custodians[0])
		w.must(err)
		for _, v := range verdicts {
			if !v.Accepted || v.Need != threshold || v.Unsealed != (v.Node == "n2") || v.Node != "n2" && v.Have != 1 {
				t.Errorf("verdict %+v", v)
			}
		}
	})
}

// TestSharesGoToTheRostersMembersOnly: neither a removed node, which runs on with its old disk, nor its successor of the same name with another
// key is handed what a program that knows no better sealed to the whole roster; and no custodian's share is called wrong for it.
func TestSharesGoToTheRostersMembersOnly(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.form(3)
		w.genesis(first)
		give := func(reason string) {
			t.Helper()
			for i, entry := range []fsm.NodeID{"n1", "n2"} {
				verdicts, err := w.give(w.node(entry), w.custodians[i])
				w.must(err)
				for _, v := range verdicts {
					if v.Accepted != (v.Node != "n3") || v.Node == "n3" && !strings.Contains(v.Reason, reason) {
						t.Errorf("verdict %+v", v)
					}
				}
			}
			if _, err := w.node("n3").token.Master(); !errors.Is(err, hsm.ErrSealed) { // two shares are enough
				t.Errorf("n3 has the master: %v", err)
			}
		}
		w.must(w.reorder(w.ctx(), w.leader("n1", "n2"), "n3", members.NodeRemove))
		give("not a member")
		w.stop("n3")
		w.must(errors.Join(w.wipe("n3"), os.Remove(filepath.Join(w.config("n3").DataDir, token.SoftFile))))
		again := w.join("n3", first)
		w.serving(3)
		_, err := first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{Reason: "drill"})
		w.must(err)
		give("conclave ceremony roster --admit n3")
		if _, err := w.give(again, w.custodians[2]); err != nil {
			t.Errorf("it relays to the others all the same: %v", err)
		}
		if refused := w.refusedShares(first, ""); len(refused) != 0 {
			t.Errorf("events: %+v", refused)
		}
		w.actsForNobody(again, first)
		w.admit("n3")
		w.employ(again, fsm.RoleUser, "eve")
	})
}

// actsForNobody: the word of a node that merely joined makes nobody an administrator, whatever it says at whichever node.
func (w *world) actsForNobody(p, member *process) {
	w.t.Helper()
	mine := fsm.RecordCertificate{Certificate: w.forged()}
	if fault := w.propose(p, w.admin, mine); fault != "not-enrolled" {
		w.t.Errorf("%s makes itself an administrator: %q", p.id, fault)
	}
	payload, err := control.Encode(map[string]any{"caller": w.admin, "name": "pay"})
	w.must(err)
	for _, kind := range []string{"export", "import", "import-key"} {
		if fault := w.fault(p.cluster.Call(w.ctx(), cluster.NodeID(member.id), kind, payload)); fault != "not-enrolled" {
			w.t.Errorf("%s asks in an administrator's name for %s: %q", p.id, kind, fault)
		}
	}
	id := request()
	_, _, _, err = p.vault.Members.IssueCertificate(w.ctx(), w.admin, id, w.asks(w.admin, id, fsm.RoleUser, "eve", time.Hour))
	if !errors.Is(err, control.ErrNotEnrolled) || !strings.Contains(err.Error(), "conclave ceremony roster --admit "+string(p.id)) {
		w.t.Errorf("its honest client is told: %v", err)
	}
	w.employ(member, fsm.RoleUser, "bob")
}

// admit puts the present members in the roster, as custodians do, through a node that is not in it yet.
func (w *world) admit(through fsm.NodeID) {
	w.t.Helper()
	w.sign(through)
}

// sign puts members in the roster, all if none is named.
func (w *world) sign(through fsm.NodeID, only ...fsm.NodeID) {
	w.t.Helper()
	p := w.node(through)
	s := p.replica.State()
	next, _ := s.Roster()
	next.Version, next.Previous, next.Nodes, next.Signatures = next.Version+1, fsm.RosterHash(next), s.Staying(), nil
	if len(only) != 0 {
		next.Nodes = slices.DeleteFunc(next.Nodes, func(n fsm.RosterNode) bool { return !slices.Contains(only, n.ID) })
	}
	sign := func(who *ceremony.Identity) []byte { return who.Sign(fsm.RosterMessage(fsm.RosterHash(next))) }
	alice, bob := w.custodians[0], w.custodians[1]
	c, _, err := p.vault.Seal.StartRoster(w.ctx(), w.admin, request(), next, alice.Name(), sign(alice))
	w.must(err)
	_, _, err = p.vault.Seal.OrderCeremony(w.ctx(), w.admin, request(), fsm.SignRoster{Ceremony: c.ID, Custodian: bob.Name(), Signature: sign(bob)})
	w.must(err)
}

// TestARestartedNodeIsUnsealedWhileOthersServe: by the same ceremony, through whatever node.
func TestARestartedNodeIsUnsealedWhileOthersServe(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.create(w.unsealed(3), "pay", hsm.Ed25519)
		w.kill("n3")
		again := w.restart("n3")
		w.serving(3)
		if _, err := again.vault.Crypto.Sign(w.ctx(), w.admin, "pay", 0, message(1)); !errors.Is(err, hsm.ErrSealed) {
			t.Fatalf("restarted: %v", err)
		}
		for i, entry := range []fsm.NodeID{"n1", "n3"} {
			_, err := w.give(w.node(entry), w.custodians[i])
			w.must(err)
			if !w.signs(w.node("n1"), "pay") || !w.signs(w.node("n2"), "pay") {
				t.Error("the others do not serve meanwhile")
			}
		}
		if !w.signs(again, "pay") {
			t.Error("it does not serve")
		}
	})
}

// heldToken waits before it takes a master in.
type heldToken struct {
	hsm.Token
	before func()
}

func (h heldToken) ImportMaster(ctx context.Context, m *hsm.Master, p *hsm.Persistence) error {
	h.before()
	return h.Token.ImportMaster(ctx, m, p)
}

// TestASealOrderDuringAnUnsealWins: the node decided to unseal before the order, and finishes after it.
func TestASealOrderDuringAnUnsealWins(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		order := func() {}
		w.alter = func(p *process, vc *vault.Config) {
			if p.id == "n3" {
				vc.Token = heldToken{vc.Token, func() { order() }}
			}
		}
		first := w.form(3)
		w.genesis(first)
		order = sync.OnceFunc(func() {
			_, err := first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{Reason: "alarm"})
			w.must(err)
		})
		_, err := w.give(w.node("n3"), w.custodians[0], "n3")
		w.must(err)
		var refused *control.Refused
		if _, err := w.give(w.node("n3"), w.custodians[1], "n3"); !errors.As(err, &refused) || refused.Code != fsm.CodeConflict {
			t.Errorf("the last share: %v", err)
		}
		if !w.node("n3").sealed() {
			t.Error("it is unsealed")
		}
		if _, err := w.node("n3").token.Master(); !errors.Is(err, hsm.ErrSealed) {
			t.Errorf("its HSM holds a master: %v", err)
		}
		w.unseal(w.ids()...) // a later ceremony is not held up by the one that was lost
	})
}

// TestAnOrderToSealSealsEverywhere: no node signs after the acknowledgement, and each HSM's master is gone.
func TestAnOrderToSealSealsEverywhere(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		_, err := w.node("n2").vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{Reason: "alarm"})
		w.must(err)
		for _, p := range w.live() {
			if w.signs(p, "pay") {
				t.Errorf("%s signs", p.id)
			}
			w.within(time.Second, "the HSM seals", func() bool { _, err := p.token.Master(); return errors.Is(err, hsm.ErrSealed) })
		}
		w.unseal(w.ids()...)
		if !w.signs(first, "pay") {
			t.Error("unsealed again it does not sign")
		}
	})
}

// TestAPersistentMasterComesBack after a restart of the whole cluster, with no custodian.
func TestAPersistentMasterComesBack(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		w.create(w.unsealed(3), "pay", hsm.Ed25519)
		for _, id := range w.ids() {
			w.kill(id)
		}
		for _, id := range w.ids() {
			w.restart(id)
		}
		w.serving(3)
		w.within(10*time.Second, "all sign", func() bool {
			return w.signs(w.node("n1"), "pay") && w.signs(w.node("n2"), "pay") && w.signs(w.node("n3"), "pay")
		})
	})
}

// TestAPersistentMasterIsDestroyedByASealOrderThatItMissed: the node was away when the order came, so its token still has the
// master; it must not use it, and must not keep it.
func TestAPersistentMasterIsDestroyedByASealOrderThatItMissed(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		w.kill("n3")
		_, err := first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{Reason: "alarm"})
		w.must(err)
		w.restart("n3")
		w.never(10*time.Second, "n3 is unsealed", func() bool { return !w.node("n3").sealed() })
		w.stop("n3")
		w.keepsNoMaster("n3")
		w.start("n3")
		w.serving(3)
		w.unseal(w.ids()...)
	})
}

// TestAKeptMasterIsDestroyedWhenNobodyWantsIt: seal: ceremony is the answer to a machine that may be stolen, and does not wait for the next ceremony.
func TestAKeptMasterIsDestroyedWhenNobodyWantsIt(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		w.unsealed(1)
		w.stop("n1")
		w.persistent = false
		w.start("n1")
		w.never(5*time.Second, "n1 is unsealed", func() bool { return !w.node("n1").sealed() })
		w.stop("n1")
		w.keepsNoMaster("n1")
	})
}

func (w *world) keepsNoMaster(id fsm.NodeID) {
	w.t.Helper()
	token := w.reopenToken(id)
	if _, err := token.RestoreMaster(w.ctx()); !errors.Is(err, hsm.ErrNoMaster) {
		w.t.Errorf("the token of %s keeps a master: %v", id, err)
	}
	w.must(token.Close())
}

// TestAnotherKeyIsNoAdministrator: who shows an administrator's names and serial with a key of his own is nobody at the node that he calls, at
// the leader if that node is taken in, and in the log if the leader is; sealed and unsealed.
func TestAnotherKeyIsNoAdministrator(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.form(3)
		thief := w.admin
		thief.Key[0] ^= 1
		refused := func() {
			t.Helper()
			for _, p := range w.live() {
				_, seal := p.vault.Control.Order(w.ctx(), thief, request(), fsm.SealCluster{Reason: "theft"})
				_, list := p.vault.Members.List(w.ctx(), thief)
				_, status := p.vault.Members.Status(w.ctx(), thief)
				_, use := p.vault.Crypto.Sign(w.ctx(), thief, "pay", 0, message(1))
				watch := p.vault.Record.Watch(w.ctx(), thief, record.WatchQuery{}, func(record.WatchBatch) error { return nil })
				for what, err := range map[string]error{"seal": seal, "list": list, "status": status, "use": use, "watch": watch} {
					if !errors.Is(err, policy.ErrUnauthenticated) && !(what == "use" && errors.Is(err, hsm.ErrSealed)) {
						t.Errorf("%s at %s: %v", what, p.id, err)
					}
				}
				if fault := w.propose(p, thief, fsm.SealCluster{Reason: "theft"}); fault != "unauthenticated" {
					t.Errorf("proposed by %s to the leader: %q", p.id, fault)
				}
			}
			e, err := fsm.EncodeEntry(fsm.Entry{
				Command: fsm.SealCluster{Reason: "theft"}, Actor: thief.ID, Credential: thief.Credential, RequestID: request(), RequestHash: [32]byte{1},
			}.Stamped(fsm.TimeOf(time.Now())))
			w.must(err)
			_, r, err := w.leader().cluster.Propose(w.ctx(), e)
			w.must(err)
			if got, is := r.(fsm.Result); !is || got.Code != fsm.CodeDenied {
				t.Errorf("in the log: %+v", r)
			}
		}
		refused()
		w.genesis(w.leader())
		w.unseal(w.ids()...)
		w.create(w.leader(), "pay", hsm.Ed25519)
		refused()
	})
}

// TestEverybodyRenewsTheirOwn: without an administrator, for the same role and name, and for no longer than the administrator chose.
func TestEverybodyRenewsTheirOwn(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.form(1)
		bob := w.employ(first, fsm.RoleUser, "bob")
		renew := func(role fsm.Role, name string, life time.Duration) (fsm.Certificate, error) {
			id := request()
			_, record, _, err := first.vault.Members.IssueCertificate(w.ctx(), bob, id, w.asks(bob, id, role, name, life))
			return record, err
		}
		got, err := renew(fsm.RoleUser, "bob", time.Hour)
		if err != nil || got.Role != fsm.RoleUser || got.Name != "bob" || warrant.LifeOf(got.NotBefore.Time(), got.NotAfter.Time()) != time.Hour {
			t.Errorf("renewed: %+v, %v", got, err)
		}
		for what, err := range map[string]error{
			"a longer one":           second(renew(fsm.RoleUser, "bob", time.Hour+time.Second)),
			"another's":              second(renew(fsm.RoleUser, "eve", time.Hour)),
			"an administrator's":     second(renew(fsm.RoleAdministrator, "bob", time.Hour)),
			"revoking another's":     second(first.vault.Control.Order(w.ctx(), bob, request(), fsm.RevokeCertificates{Role: fsm.RoleAdministrator, Name: "root"})),
			"revoking by the number": second(first.vault.Control.Order(w.ctx(), bob, request(), fsm.RevokeCertificates{Serial: w.admin.Serial})),
		} {
			if !errors.Is(err, policy.ErrDenied) {
				t.Errorf("%s: %v", what, err)
			}
		}
		for err == nil {
			got, err = renew(fsm.RoleUser, "bob", time.Hour)
		}
		var refused *control.Refused
		if !errors.As(err, &refused) || refused.Code != fsm.CodeLimit {
			t.Errorf("at last: %v", err)
		}
		if _, err := first.vault.Control.Order(w.ctx(), bob, request(), fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob", Serial: bob.Serial}); err != nil {
			t.Errorf("the old one: %v", err)
		}
		if _, err := renew(fsm.RoleUser, "bob", time.Hour); !errors.Is(err, policy.ErrUnauthenticated) {
			t.Errorf("after that: %v", err)
		}
	})
}

func second[T any](_ T, err error) error { return err }

// TestARepeatedRequestIsTheSameCertificate: a client that heard nothing asks the next node, later. What it gets then must be what was recorded.
func TestARepeatedRequestIsTheSameCertificate(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.form(2)
		id := request()
		q := w.asks(w.admin, id, fsm.RoleUser, "eve", time.Hour)
		var first fsm.Credential
		for _, p := range w.live() {
			cert, _, _, err := p.vault.Members.IssueCertificate(w.ctx(), w.admin, id, q)
			w.must(err)
			eve := policy.Principal{ID: fsm.ActorOf(w.clusterID(), fsm.RoleUser, "eve"), Credential: members.CredentialOf(cert)}
			if err := p.vault.Control.Known(eve); err != nil || first != (fsm.Credential{}) && first != eve.Credential {
				t.Errorf("at %s: %+v, %v", p.id, eve, err)
			}
			first = eve.Credential
			time.Sleep(1500 * time.Millisecond) // of the bubble's clock
		}
	})
}

// TestCeremoniesAreForCustodiansAndAdministrators: sealed shares and commitments are shown to nobody else, and a custodian, who is known by the
// key in the roster, does nothing else.
func TestCeremoniesAreForCustodiansAndAdministrators(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.form(1)
		custodian := func(who *ceremony.Identity) policy.Principal {
			der, err := x509.MarshalPKIXPublicKey(ed25519.PublicKey(who.Public().SigningKey))
			w.must(err)
			return policy.Principal{ID: fsm.ActorOf(w.clusterID(), fsm.RoleCustodian, string(who.Name())), Credential: fsm.Credential{Key: sha256.Sum256(der)}}
		}
		stranger, err := ceremony.NewIdentity("alice")
		w.must(err)
		sitting := w.convene(first, 0)
		alice, user := custodian(w.custodians[0]), w.employ(first, fsm.RoleUser, "eve")
		check := func(c policy.Principal, want error) {
			t.Helper()
			_, _, shown := first.vault.Seal.Ceremony(w.ctx(), c, sitting.id, "")
			_, rosters := first.vault.Seal.Rosters(w.ctx(), c)
			_, _, unseal := first.vault.Seal.StartUnseal(w.ctx(), c, request(), "alice", make([]byte, 32), make([]byte, 64))
			_, share := first.vault.Seal.SubmitShare(w.ctx(), c, "x", "alice", make([]ceremony.NodeShare, 1), nil)
			_, _, appoint := first.vault.Members.Appoint(w.ctx(), c, request(), "dora", w.certificateRequest(), 0, false)
			for what, err := range map[string]error{"ceremony": shown, "rosters": rosters, "unseal": unseal, "share": share, "appointment": appoint} {
				denied := errors.Is(err, policy.ErrDenied) || errors.Is(err, policy.ErrUnauthenticated)
				if want != nil && !errors.Is(err, want) || want == nil && denied {
					t.Errorf("%s as %s: %v", what, c.ID, err)
				}
			}
		}
		check(user, policy.ErrDenied)
		check(custodian(stranger), policy.ErrUnauthenticated)
		check(alice, nil) // of the genesis that is open
		sitting.finish()
		w.unseal("n1")
		check(user, policy.ErrDenied)
		check(custodian(stranger), policy.ErrUnauthenticated)
		check(alice, nil)
		_, _, create := first.vault.Keys.Create(w.ctx(), alice, request(), vault.NewKey{Name: "pay", Algorithm: hsm.Ed25519})
		_, seal := first.vault.Control.Order(w.ctx(), alice, request(), fsm.SealCluster{Reason: "x"})
		ask := func(role fsm.Role) error {
			id := request()
			_, _, _, err := first.vault.Members.IssueCertificate(w.ctx(), alice, id, w.asks(w.admin, id, role, "alice", time.Hour))
			return err
		}
		issue, own := ask(fsm.RoleAdministrator), ask(fsm.RoleCustodian)
		for what, err := range map[string]error{"create": create, "seal": seal, "issue": issue} {
			if !errors.Is(err, policy.ErrDenied) {
				t.Errorf("a custodian's %s: %v", what, err)
			}
		}
		if own == nil {
			t.Error("a custodian got a certificate")
		}
	})
}
