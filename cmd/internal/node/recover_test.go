package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// survivor opens what a killed node has left.
func (w *world) survivor(id fsm.NodeID) *recovery.Survivor {
	w.t.Helper()
	w.rejoin(id) // the machine has its network
	dir := w.config(id).DataDir
	t, err := soft.Open(filepath.Join(dir, token.SoftFile), pin, cheap)
	w.must(err)
	s := &recovery.Survivor{
		Dir: dir, Self: id, Token: t, Network: w.net.Host(string(id)),
		Storage: cluster.Config{Storage: w.storage[id], Notes: filepath.Join(dir, datadir.NotesDir)},
	}
	w.must(s.Open())
	return s
}

func (w *world) leaves(s *recovery.Survivor) {
	w.t.Helper()
	w.must(errors.Join(s.Close(), s.Token.Close()))
}

// answers are those of as many custodians as the threshold, by way of text files.
func (w *world) answers(r epoch.Request) []epoch.Answer {
	w.t.Helper()
	text, err := r.Encode()
	w.must(err)
	var all []epoch.Answer
	for _, who := range w.custodians[:threshold] {
		read, err := epoch.ParseRequest(text)
		w.must(err)
		a, err := read.Answer(who, time.Now())
		w.must(err)
		written, err := a.Encode()
		w.must(err)
		a, err = epoch.ParseAnswer(written)
		w.must(err)
		all = append(all, a)
	}
	return all
}

// elect has the custodians appoint an administrator, who is the world's from then on.
func (w *world) elect(p *process, name string) {
	w.t.Helper()
	asks := policy.Principal{ID: fsm.ActorOf(w.clusterID(), fsm.RoleCustodian, string(w.custodians[0].Name())), Credential: fsm.Credential{Key: custodianKey(w.t, w.custodians[0])}}
	open, _, err := p.vault.Members.Appoint(w.ctx(), asks, request(), name, w.certificateRequest(), time.Hour, false)
	w.must(err)
	message := fsm.AppointmentMessage(fsm.RosterHash(open.Roster), open.StartedIndex, open.Appointment.Certificate, open.Appointment.Sole)
	for _, who := range w.custodians[:threshold] {
		_, _, err := p.vault.Seal.OrderCeremony(w.ctx(), asks, request(), fsm.SignAppointment{Ceremony: open.ID, Custodian: who.Name(), Signature: who.Sign(message)})
		w.must(err)
	}
	w.admin = policy.Principal{ID: fsm.ActorOf(w.clusterID(), fsm.RoleAdministrator, name), Credential: open.Appointment.Certificate.Credential}
}

// TestASurvivorGoesOn: n3 is cut off when a key is revoked; then all are lost but n3. It goes on with what it has, and no key is used before somebody says that it was not revoked.
func TestASurvivorGoesOn(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		w.create(first, "card", hsm.Ed25519)
		w.settled()
		w.isolate("n3")
		through := w.leader("n1", "n2")
		_, _, err := through.vault.Keys.Order(w.ctx(), w.admin, request(), "pay", fsm.ChangeKey{Name: "pay", Action: fsm.ActionCompromise, Reason: "a thief"})
		w.must(err)
		for _, id := range []fsm.NodeID{"n1", "n2", "n3"} {
			w.kill(id)
		}

		w.restart("n1")
		s := w.survivor("n3")
		if err := s.Judge(s.Ask(w.ctx())); !errors.Is(err, recovery.ErrLives) || !strings.Contains(err.Error(), "n1") {
			t.Errorf("with n1 there is a majority: %v", err)
		}
		some := []recovery.Reply{{Node: "n1", Standing: cluster.Standing{Votes: true}}}
		for _, id := range []fsm.NodeID{"n2", "n4", "n5"} { // two of them joined, and never voted
			some = append(some, recovery.Reply{Node: id, Err: cluster.ErrUnreachable})
		}
		if err := s.Judge(some); !errors.Is(err, recovery.ErrLives) {
			t.Errorf("two of three voters, among five members: %v", err)
		}
		for _, err := range []error{fmt.Errorf("%w: %w: unimplemented", cluster.ErrUnreachable, cluster.ErrOutcomeUnknown), context.DeadlineExceeded} {
			if err := s.Judge([]recovery.Reply{{Node: "n1", Err: err}}); !errors.Is(err, recovery.ErrLives) || !strings.Contains(err.Error(), "n1") {
				t.Errorf("n1 runs, and says nothing: %v", err)
			}
		}
		w.kill("n1")
		w.rejoin("n3")
		w.must(s.Judge(s.Ask(w.ctx())))
		r, err := s.Request("n1 and n2 burnt", false)
		w.must(err)
		if text := r.Describe(); !strings.Contains(text, "n1, n2") || !strings.Contains(text, "are held") {
			t.Errorf("custodians read:\n%s", text)
		}
		signed, err := r.Signed(w.answers(r))
		w.must(err)
		w.must(s.Begin(signed))
		w.leaves(s)

		former := w.admin
		n3 := w.start("n3")
		w.leader("n3")
		w.elect(n3, "dora") // sealed as it is
		w.unseal("n3")
		if _, err := n3.vault.Crypto.Sign(w.ctx(), former, "card", 0, message(1)); !errors.Is(err, policy.ErrUnauthenticated) {
			t.Errorf("a former administrator: %v", err)
		}
		if _, err := n3.vault.Crypto.Sign(w.ctx(), w.admin, "card", 0, message(1)); !errors.Is(err, guard.ErrKeyState) || !strings.Contains(err.Error(), "conclave key release card") {
			t.Errorf("a held key: %v", err)
		}
		w.awaitAlert(n3, "keys-held")
		_, err = n3.vault.Control.Order(w.ctx(), w.admin, request(), fsm.ReleaseKeys{Name: "card"})
		w.must(err)
		if !w.signs(n3, "card") || w.signs(n3, "pay") {
			t.Error("the key that was released is used, and only that")
		}

		w.isolate("n3")
		w.restart("n1")
		w.restart("n2")
		for _, id := range []fsm.NodeID{"n1", "n2"} { // nobody tells them, and they are enough
			w.cut("n3", id)
			w.cut(id, "n3")
		}
		w.leader("n1", "n2")
		w.rejoin("n3")
		w.givenUp("n1", "n2")
		w.forget("n1", "n2")
		w.heal()
		w.storage["n4"] = nil
		w.join("n4", n3)
		w.serving(2)
	})
}

// givenUp waits until nodes have ended, because they were shown that the cluster goes on without them. They never start again.
func (w *world) givenUp(ids ...fsm.NodeID) {
	w.t.Helper()
	for _, id := range ids {
		p := w.node(id)
		w.within(10*time.Second, string(id)+" ends", func() bool {
			select {
			case <-p.ended:
				return true
			default:
				return false
			}
		})
		if !errors.Is(p.err, datadir.ErrGivenUp) || !strings.Contains(p.err.Error(), "conclave node token "+string(id)) {
			w.t.Errorf("%s ended with: %v", id, p.err)
		}
		if _, err := w.launch(id, p.host); !errors.Is(err, datadir.ErrGivenUp) {
			w.t.Errorf("%s starts again: %v", id, err)
		}
	}
}

// TestTheGivenUpElectNobody: two former nodes start when the new epoch can be reached. They are enough for a leader, and ask first.
func TestTheGivenUpElectNobody(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.join("n4", w.unsealed(3)) // custodians have not admitted it, and it votes
		w.serving(4)
		w.settled()
		for _, id := range w.ids() {
			w.kill(id)
		}
		s := w.survivor("n3")
		r, err := s.Request("n1 and n2 burnt", true)
		w.must(err)
		signed, err := r.Signed(w.answers(r))
		w.must(err)
		w.must(s.Begin(signed))
		w.leaves(s)
		w.start("n3")
		w.leader("n3")
		old := []*process{w.restart("n1"), w.restart("n2"), w.restart("n4")}
		w.heal()
		w.never(5*time.Second, "a former node leads", func() bool { return slices.ContainsFunc(old, func(p *process) bool { return p.cluster.IsLeader() }) })
		w.givenUp("n1", "n2", "n4")
		w.forget("n1", "n2", "n4")
	})
}

// forget drops nodes that have ended for good, so that the audit does not ask them.
func (w *world) forget(ids ...fsm.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		delete(w.nodes, id)
	}
}

// TestAnOldWordEndsNobody: custodians let n3 go on alone, and then the power is back, and nobody needs it. Later somebody uses their word on a copy of its disk.
func TestAnOldWordEndsNobody(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		w.settled()
		for _, id := range w.ids() {
			w.kill(id)
		}
		s := w.survivor("n3")
		r, err := s.Request("n1 and n2 burnt", true)
		w.must(err)
		signed, err := r.Signed(w.answers(r))
		w.must(err)
		w.leaves(s)
		disk, err := clustertest.CopyStorage(w.storage["n3"])
		w.must(err)
		w.restart("n1")
		w.restart("n2")
		w.unseal("n1")
		w.unseal("n2")
		time.Sleep(2 * lookAround)

		w.storage["n3"] = disk
		s = w.survivor("n3")
		w.must(s.Begin(signed))
		w.leaves(s)
		n3 := w.start("n3")
		w.leader("n3")
		w.heal()
		alarmed := func(ids ...fsm.NodeID) {
			for _, id := range ids {
				w.within(2*lookAround, string(id)+" says that two clusters run", func() bool {
					err := consensus{w.node(id).cluster, w.node(id).epochs.trouble, w.node(id).addressConflict}.Trouble()
					return err != nil && strings.Contains(err.Error(), "two clusters use the same keys")
				})
			}
		}
		alarmed("n1", "n2", "n3")
		for _, id := range []fsm.NodeID{"n1", "n2"} { // both restart, and nobody leads them when they are shown that word again
			w.stop(id)
		}
		w.start("n1")
		w.start("n2")
		w.leader("n1", "n2")
		alarmed("n1", "n2")
		w.finish(n3)
		w.forget("n3")
	})
}

// TestTwoSurvivorsBecomeOne: two people recover at the same time, each on his machine, and custodians sign for both.
func TestTwoSurvivorsBecomeOne(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.create(w.unsealed(3), "pay", hsm.Ed25519)
		w.settled()
		for _, id := range w.ids() {
			w.kill(id)
		}
		for _, id := range []fsm.NodeID{"n2", "n3"} { // n3 last
			s := w.survivor(id)
			r, err := s.Request("the others burnt", true)
			w.must(err)
			signed, err := r.Signed(w.answers(r))
			w.must(err)
			w.must(s.Begin(signed))
			w.leaves(s)
			time.Sleep(time.Second)
		}
		w.start("n2")
		n3 := w.start("n3")
		w.heal()
		time.Sleep(lookAround)
		w.givenUp("n2")
		if err := n3.epochs.trouble(); err == nil || !strings.Contains(err.Error(), "stop the server of node n2") {
			t.Errorf("n3 says nothing of n2: %v", err)
		}
		w.forget("n1", "n2")
	})
}

// TestAnInterruptedRecoveryLeavesOldOrNew: the process ends before or after the moment that decides.
func TestAnInterruptedRecoveryLeavesOldOrNew(t *testing.T) {
	t.Parallel()
	for name, begun := range map[string]bool{"before": false, "after": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				first := w.unsealed(1)
				w.create(first, "pay", hsm.Ed25519)
				w.kill("n1")
				s := w.survivor("n1")
				r, err := s.Request("a drill", true)
				w.must(err)
				signed, err := r.Signed(w.answers(r))
				w.must(err)
				machine := fsm.Continue(s.State())
				w.must(s.Close())
				seed, err := datadir.RecordedSeed(s.Dir, s.Token)
				w.must(err)
				rest, err := datadir.OpenKeys(s.Token, seed)
				w.must(err)
				remains, err := cluster.OpenRemains(s.Storage)
				w.must(err)
				result, events := machine.ApplyAlone(remains.Next(), fsm.Entry{Command: signed, Actor: "spiffe://c/node/n1", Time: fsm.TimeOf(time.Now())})
				w.must(control.Refusal(result))
				next := machine.Publish()
				w.must(datadir.PendingOf(next, events).Save(s.Dir, rest.Logs))
				if begun {
					self, _ := next.Node("n1")
					w.must(remains.Begin(cluster.Member{ID: "n1", Addr: self.ClusterAddr, Key: self.IdentityKey}, next.Applied(), next.WriteSnapshot))
				}
				w.must(remains.Close())
				w.must(datadir.SettleEvents(s.Dir, s.Storage, rest)) // as a start does
				w.leaves(s)
				n1 := w.restart("n1")
				w.leader()
				w.unseal("n1") // whether it is old or new: nothing was lost, and the administrator is
				if !w.signs(n1, "pay") {
					t.Error("the key is not used")
				}
				if epoch := n1.replica.State().Cluster().Epoch; (epoch == 2) != begun {
					t.Errorf("epoch %d", epoch)
				}
			})
		})
	}
}

func custodianKey(t testing.TB, who interface{ Public() fsm.Custodian }) fsm.Fingerprint {
	t.Helper()
	return sha256.Sum256(append([]byte{0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00}, who.Public().SigningKey...))
}

// TestARecoveryStopsBeforeAnEntry drops entries that the only node had applied, as after an upgrade to a build that cannot replay them.
func TestARecoveryStopsBeforeAnEntry(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		w.create(first, "dropped", hsm.Ed25519)
		index := mustKey(first, "dropped").Revision
		_, err := w.insist(first, "pay", fsm.ActionSuspend)
		w.must(err)
		w.kill("n1")
		s := w.survivor("n1")
		var listed recovery.Dropped
		propose := func(stopBefore uint64, complete bool) (epoch.Request, error) {
			w.must(s.Close())
			s = &recovery.Survivor{Dir: s.Dir, Self: s.Self, Token: s.Token, Storage: s.Storage, StopBefore: stopBefore}
			w.must(s.Open())
			return s.Propose(w.ctx(), "a bug", complete, func(e recovery.Event) {
				if dropped, is := e.(recovery.Dropped); is {
					listed = dropped
				}
			})
		}
		if _, err := propose(index+1000, false); err == nil || !strings.Contains(err.Error(), "no command with that index") {
			t.Errorf("an index beyond the log: %v", err)
		}
		if _, err := propose(index, true); err == nil || !strings.Contains(err.Error(), "must be held") {
			t.Errorf("a complete recovery: %v", err)
		}
		r, err := propose(index, false)
		w.must(err)
		suspends := func(e recovery.DroppedEntry) bool { return e.Action == fsm.ActionSuspend && e.Key == "pay" }
		if !slices.ContainsFunc(listed, suspends) || listed[0].Index != index || listed[0].Fields != nil {
			t.Errorf("the dropped entries: %+v", listed)
		}
		counts := fmt.Sprintf("on purpose: %d from entry %d on, of which 1 may", len(listed), index)
		if !strings.Contains(r.Begin.Reason, counts) || !recovery.HasReason(r.Begin, "a bug") || recovery.HasReason(r.Begin, "a") {
			t.Errorf("the custodians read %q", r.Begin.Reason)
		}
		if _, err := s.Request(strings.Repeat("x", fsm.MaxReason), false); err == nil {
			t.Error("a reason that leaves no room for the counts is accepted")
		}
		signed, err := r.Signed(w.answers(r))
		w.must(err)
		w.must(s.Begin(signed))
		w.leaves(s)

		n1 := w.restart("n1")
		w.leader()
		w.elect(n1, "dora")
		w.unseal("n1")
		if _, there := n1.replica.State().Key("dropped"); there || w.signs(n1, "pay") {
			t.Error("a dropped entry was applied, or the key is not held")
		}
		_, err = n1.vault.Control.Order(w.ctx(), w.admin, request(), fsm.ReleaseKeys{All: true})
		w.must(err)
		if !w.signs(n1, "pay") {
			t.Error("the released key does not sign")
		}
	})
}
