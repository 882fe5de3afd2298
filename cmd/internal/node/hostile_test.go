package node

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

// TestAStrangersRevealEndsNothing: only what a custodian signed can abort a genesis, and only then is it blamed.
func TestAStrangersRevealEndsNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		dealer := w.form(3)
		s := w.convene(dealer, 0)
		for _, who := range w.custodians {
			w.must(s.commit(w.node("n2"), who))
		}
		for _, signature := range [][]byte{nil, make([]byte, 64), w.custodians[1].Sign([]byte("something else"))} {
			_, _, err := w.node("n3").vault.Seal.RevealEntropy(w.ctx(), w.admin, s.id, w.custodians[0].Name(), []byte("junk"), signature)
			if !errors.Is(err, control.ErrShare) {
				t.Fatalf("junk in a custodian's name: %v", err)
			}
		}
		for _, who := range w.custodians {
			w.must(s.reveal(w.node("n3"), who))
		}
		for _, who := range w.custodians {
			w.must(s.acknowledge(w.node("n2"), who))
		}
	})
}

// TestForgeriesDoNotReachTheLog: what any client may send is tried before it costs a log entry, and what changes nothing costs none.
func TestForgeriesDoNotReachTheLog(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		bob := w.employ(w.node("n2"), fsm.RoleUser, "bob")
		old := w.employ(w.node("n2"), fsm.RoleUser, "bob")
		revoke := func(serial string) error {
			_, err := w.node("n2").vault.Control.Order(w.ctx(), bob, request(), fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob", Serial: serial})
			return err
		}
		w.must(revoke(old.Serial))
		before := w.leader().replica.Applied()
		for range 20 {
			w.must(revoke(old.Serial)) // it is
			_, _, err := w.node("n2").vault.Seal.OrderCeremony(w.ctx(), w.admin, request(), fsm.SignRoster{Ceremony: "no-such-ceremony", Custodian: "alice", Signature: make([]byte, 64)})
			var refused *control.Refused
			if !errors.As(err, &refused) {
				t.Fatalf("a forged signature: %v", err)
			}
			_, _, err = w.node("n2").vault.Seal.StartUnseal(w.ctx(), w.admin, request(), "alice", make([]byte, 32), make([]byte, 64))
			if !errors.As(err, &refused) {
				t.Fatalf("a forged unseal request: %v", err)
			}
			if err := revoke("abcd"); !errors.As(err, &refused) {
				t.Fatalf("revoking what is not there: %v", err)
			}
		}
		if after := w.leader().replica.Applied(); after != before {
			t.Errorf("the log grew from %d to %d", before, after)
		}
	})
}

// TestAWrongClockDoesNotMoveTheLog: a leader whose clock is hours ahead stamps by the median of the nodes' clocks, so that requests of
// clients with right clocks go on.
func TestAWrongClockDoesNotMoveTheLog(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		var ahead atomic.Int64
		w.alter = func(p *process, c *vault.Config) {
			if p.id == "n1" {
				c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			}
		}
		w.form(3)
		ahead.Store(int64(2 * time.Hour)) // somebody sets the leader's clock
		if leader := w.leader(); leader.id != "n1" {
			t.Fatalf("%s leads; this test is about n1", leader.id)
		}
		for range 3 {
			_, _, _, err := w.node("n2").vault.Members.CreateJoinToken(w.ctx(), w.admin, request(), members.Invitation{Node: "n9", Life: time.Minute})
			w.must(err)
		}
		if off := time.Until(w.node("n2").replica.State().Time().Time()); off.Abs() > 10*time.Second {
			t.Errorf("the log's time is %s off", off)
		}
	})
}

// TestClocksThatWereWrongStopNothingUrgent: all clocks are far ahead for some seconds, somebody says that they are right, and the log's time stays there. With right clocks again
// a cluster can be sealed and unsealed, and what is stolen taken out of use.
func TestClocksThatWereWrongStopNothingUrgent(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		var ahead atomic.Int64
		w.alter = func(_ *process, c *vault.Config) {
			c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		}
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		bob := w.employ(first, fsm.RoleUser, "bob")
		ahead.Store(int64(40 * time.Minute))
		w.must(w.confirms(first, 40*time.Minute))
		_, err := first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{Reason: "drill"})
		w.must(err)
		ahead.Store(0)
		time.Sleep(10 * time.Second)
		if off := time.Until(first.replica.State().Time().Time()); off < 30*time.Minute {
			t.Fatalf("the log's time is only %s ahead", off)
		}
		w.unseal(w.ids()...)
		w.employ(first, fsm.RoleAdministrator, "deputy")
		_, err = first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.RevokeCertificates{Role: bob.ID.Role(), Name: bob.ID.Name(), Reason: "stolen"})
		w.must(err)
		_, err = w.change(w.ctx(), first, request(), "pay", fsm.ActionSuspend)
		w.must(err)
		_, err = first.vault.Members.ChangeNode(w.ctx(), w.admin, request(), members.NodeChange{Node: "n3", Action: members.NodeDrain, Reason: "doubt"})
		w.must(err)
	})
}

// TestAPartitionedNodeDoesNotVouch: without a lease a node says neither that a signature is good without a warning, nor anything to
// somebody whose role was taken away.
func TestAPartitionedNodeDoesNotVouch(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		leader := w.leader()
		w.create(leader, "pay", hsm.Ed25519)
		lone := w.followers()[0]
		out, err := lone.vault.Crypto.Sign(w.ctx(), w.admin, "pay", 0, message(1))
		w.must(err)
		w.isolate(lone.id)
		_, _, err = leader.vault.Keys.Order(w.ctx(), w.admin, request(), "pay", fsm.ChangeKey{Name: "pay", Action: fsm.ActionCompromise, Reason: "leaked"})
		w.must(err)
		ctx, cancel := context.WithTimeout(w.ctx(), 5*time.Second)
		defer cancel()
		if _, valid, err := lone.vault.Crypto.Verify(ctx, w.admin, "pay", 0, message(1), out.Bytes); err == nil {
			t.Errorf("a node without a lease vouches: valid=%t", valid)
		}
		if _, err := lone.vault.Record.Heads(ctx, w.admin); err == nil {
			t.Error("a node without a lease takes an administrator's word for it")
		}
		w.heal()
		w.serving(3)
		_, valid, err := lone.vault.Crypto.Verify(w.ctx(), w.admin, "pay", 0, message(1), out.Bytes)
		if valid || !errors.Is(err, guard.ErrKeyState) {
			t.Errorf("after healing: %t, %v", valid, err)
		}
	})
}

// forged is what a thief would have recorded.
func (w *world) forged() fsm.Certificate {
	now := time.Now()
	return fsm.Certificate{
		Credential: fsm.Credential{Serial: "abcd", Key: fsm.Fingerprint{1}, NotAfter: fsm.TimeOf(now.Add(time.Hour))}, Role: fsm.RoleAdministrator, Name: "mallory", NotBefore: fsm.TimeOf(now),
	}
}

// inLog proposes an entry as a leader does that checks nothing.
func (w *world) inLog(e fsm.Entry) fsm.Result {
	w.t.Helper()
	data, err := fsm.EncodeEntry(e.Stamped(fsm.TimeOf(time.Now())))
	w.must(err)
	_, r, err := w.leader().cluster.Propose(w.ctx(), data)
	w.must(err)
	result, is := r.(fsm.Result)
	if !is {
		w.t.Fatalf("the state machine stopped: %v", r)
	}
	return result
}

// granted is the entry that an honest node makes of a request for a certificate, for an hour, that somebody signed.
func (w *world) granted(by policy.Principal, role fsm.Role, name string) fsm.Entry {
	w.t.Helper()
	id := request()
	g, signature := w.grant(by, id, role, name, fsm.Fingerprint{1}, time.Hour)
	serial := g.Serial()
	return fsm.Entry{Actor: by.ID, Credential: by.Credential, RequestID: id, RequestHash: [32]byte{1}, Command: fsm.RecordCertificate{Returning: true, Signature: signature, Certificate: fsm.Certificate{
		Credential: fsm.Credential{Serial: hex.EncodeToString(serial[:]), Key: g.Key, NotAfter: id.Second().Add(g.Life)}, Role: role, Name: name, NotBefore: id.Second(),
	}}}
}

// administrators are those whose certificates a node honours.
func (p *process) administrators() []string { return administrators(p.replica.State()) }

func administrators(s *fsm.State) (names []string) {
	for _, c := range s.Certificates("", 0) {
		if c.Role == fsm.RoleAdministrator && c.RevokedAt == 0 && c.NotAfter.After(s.Time()) {
			names = append(names, c.Name)
		}
	}
	slices.Sort(names)
	return names
}

// TestANodeMakesNobodyAnAdministrator: a thief has a node's disk and PIN. He speaks to the leader as that node, in the name of whoever he likes, and leads when he is elected; and
// he has what people signed when they issued certificates through that node. But he has no administrator's private key, and that is what a certificate takes.
func TestANodeMakesNobodyAnAdministrator(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		leader, stolen := w.leader(), w.followers()[0]
		ended := w.employFor(time.Minute, leader, fsm.RoleAdministrator, "ended")
		time.Sleep(61 * time.Second) // of the bubble's clock
		gone, bob := w.employ(leader, fsm.RoleAdministrator, "gone"), w.employ(leader, fsm.RoleUser, "bob")
		keptBack := w.granted(gone, fsm.RoleAdministrator, "mallory")
		_, err := leader.vault.Control.Order(w.ctx(), w.admin, request(), fsm.RevokeCertificates{Role: fsm.RoleAdministrator, Name: "gone", Reason: "left"})
		w.must(err)
		used := w.granted(w.admin, fsm.RoleAdministrator, "mallory")
		if fault := w.forward(stolen, &policy.Principal{ID: w.admin.ID, Credential: w.admin.Credential}, used); fault != "" || !slices.Equal(leader.administrators(), []string{"mallory", "root"}) {
			t.Fatalf("as it should be: %q, %q", fault, leader.administrators())
		}
		_, err = leader.vault.Control.Order(w.ctx(), w.admin, request(), fsm.RevokeCertificates{Role: fsm.RoleAdministrator, Name: "mallory", Reason: "left"})
		w.must(err)

		change := func(e fsm.Entry, how func(*fsm.Entry, *fsm.RecordCertificate)) fsm.Entry {
			c := e.Command.(fsm.RecordCertificate)
			how(&e, &c)
			e.Command = c
			return e
		}
		imitated := func(public []byte) fsm.Entry { // all is as an administrator would have it, but for the private key
			e := w.granted(policy.Principal{ID: w.admin.ID, Credential: bob.Credential}, fsm.RoleAdministrator, "mallory")
			return change(e, func(e *fsm.Entry, c *fsm.RecordCertificate) {
				e.Credential = w.admin.Credential
				if public != nil {
					c.Signature.Key = public
				}
			})
		}
		for what, e := range map[string]fsm.Entry{
			"unsigned": change(used, func(e *fsm.Entry, c *fsm.RecordCertificate) {
				e.RequestID, c.Certificate, c.Signature = request(), w.forged(), warrant.Signature{}
			}),
			"unsigned, as the node itself": {
				Actor: fsm.ActorOf(w.clusterID(), fsm.RoleNode, string(stolen.id)), RequestID: request(), Command: fsm.RecordCertificate{Certificate: w.forged()},
			},
			"signed for a user":                 change(w.granted(w.admin, fsm.RoleUser, "mallory"), func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Certificate.Role = fsm.RoleAdministrator }),
			"signed for another key":            change(w.granted(w.admin, fsm.RoleAdministrator, "mallory"), func(_ *fsm.Entry, c *fsm.RecordCertificate) { c.Certificate.Key = fsm.Fingerprint{2} }),
			"signed by a user":                  w.granted(bob, fsm.RoleAdministrator, "bob"),
			"signed in an administrator's name": imitated(nil),

			"signed in an administrator's name, his public key beside": imitated(used.Command.(fsm.RecordCertificate).Signature.Key),
			"signed by one who was an administrator":                   w.granted(ended, fsm.RoleAdministrator, "ended"),
			"signed before the issuer was revoked":                     keptBack,
			"used already":                                             used,
			"used already, as another request":                         change(used, func(e *fsm.Entry, _ *fsm.RecordCertificate) { e.RequestID = request() }),
			"used already, as another's":                               change(used, func(e *fsm.Entry, _ *fsm.RecordCertificate) { e.Actor = ended.ID }),
		} {
			caller := &policy.Principal{ID: e.Actor, Credential: e.Credential}
			if e.Credential == (fsm.Credential{}) {
				caller = nil
			}
			fault := w.forward(stolen, caller, e)
			r := w.inLog(e)
			if r.Code == fsm.CodeOK && !r.Repeat {
				t.Errorf("%s: a leader who checks nothing was answered %+v", what, r)
			}
			if got := leader.administrators(); !slices.Equal(got, []string{"root"}) {
				t.Errorf("%s: administrators are %q; the node was answered %q", what, got, fault)
			}
		}
	})
}

// TestACertificateKeepsItsEnd: whoever has the authority's key, as each node does, can sign an old certificate anew with another end, for the same serial number and key. It is
// nobody's; and the one that has ended changes nothing, whatever node vouches for it, except that it takes something out of use.
func TestACertificateKeepsItsEnd(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		former := w.employFor(time.Minute, w.leader(), fsm.RoleAdministrator, "former")
		w.create(w.leader(), "pay", hsm.Ed25519)
		redated := former
		redated.NotAfter = redated.NotAfter.Add(365 * 24 * time.Hour)
		for _, p := range w.live() {
			if _, err := p.vault.Members.List(w.ctx(), redated); !errors.Is(err, policy.ErrUnauthenticated) {
				t.Errorf("redated, at %s: %v", p.id, err)
			}
		}
		stolen := w.followers()[0]
		if fault := w.propose(stolen, redated, fsm.UndrainNode{Node: "n1"}); fault != "unauthenticated" {
			t.Errorf("redated, proposed by a node: %q", fault)
		}
		time.Sleep(61 * time.Second) // of the bubble's clock
		description := "mine"
		id := request()
		asked := w.asks(former, id, fsm.RoleAdministrator, "former", time.Hour)
		for what, cmd := range map[string]fsm.Command{
			"an update": fsm.UpdateKey{Name: "pay", Description: &description}, "a renewal": fsm.RecordCertificate{Certificate: w.forged(), Signature: asked.Signature},
		} {
			entry := fsm.Entry{Command: cmd, Actor: former.ID, Credential: former.Credential, RequestID: id, RequestHash: [32]byte{1}}
			if r := w.inLog(entry); r.Code != fsm.CodeDenied || !strings.Contains(r.Message, "expired") {
				t.Errorf("%s after the end: %+v", what, r)
			}
		}
	})
}
