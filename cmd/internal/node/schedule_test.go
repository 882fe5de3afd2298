package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// plan makes a key with dates.
func (w *world) plan(p *process, n vault.NewKey) fsm.Key {
	w.t.Helper()
	n.Algorithm = cmp.Or(n.Algorithm, hsm.Ed25519)
	k, _, err := p.vault.Keys.Create(w.ctx(), w.admin, request(), n)
	w.must(err)
	return k
}

// stateOf is a version's state as a node has it.
func stateOf(p *process, name fsm.KeyName, v fsm.Version) fsm.KeyState {
	k, _ := p.replica.State().Key(name)
	kv, _ := k.Version(v)
	return kv.State
}

func (w *world) becomes(limit time.Duration, name fsm.KeyName, v fsm.Version, want fsm.KeyState) {
	w.t.Helper()
	w.within(limit, fmt.Sprintf("%s version %d is %s on every node", name, v, want), func() bool {
		for _, p := range w.live() {
			if stateOf(p, name, v) != want {
				return false
			}
		}
		return true
	})
}

// actions counts the events of a key in the lifecycle log.
func (w *world) actions(p *process, name fsm.KeyName) map[string]int {
	w.t.Helper()
	all := map[string]int{}
	for token := ""; ; {
		page, err := p.vault.Record.History(w.ctx(), w.admin, name, token, 1000)
		w.must(err)
		for _, e := range page.Events {
			all[string(e.Action)]++
		}
		if token = page.Next; token == "" {
			return all
		}
	}
}

// epochs lets days pass on all nodes' wall clocks at once: a bubble in which they really passed would spend them on heartbeats. It returns
// how to let them pass; requests must come from request ids of that time.
func (w *world) epochs() (pass func(time.Duration), request func() fsm.RequestID) {
	var ahead atomic.Int64
	begun := time.Now()
	w.alter = func(_ *process, c *vault.Config) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		c.Elapsed = func() time.Duration { return time.Since(begun) + time.Duration(ahead.Load()) }
	}
	pass = func(d time.Duration) { ahead.Add(int64(d)) }
	request = func() fsm.RequestID {
		return fsm.RequestID(warrant.NewRequestID(time.Now().Add(time.Duration(ahead.Load()))))
	}
	return pass, request
}

// TestDatesOfAKey: activation, deactivation, rotation by period, the end of processing and destruction with the receipt of every node,
// each on its day, while nobody does anything.
func TestDatesOfAKey(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		pass, request := w.epochs()
		w.tune = func(c *cluster.Config) { c.EraseEvery = time.Second } // that clock does not jump with the days
		first := w.unsealed(3)
		class := standard(first)
		class.Name, class.RotateEvery, class.OriginatorPeriod, class.RecipientPeriod = "quick", 10*time.Hour, 12*time.Hour, 20*time.Hour
		_, _, err := first.vault.Classes.Create(w.ctx(), w.admin, request(), class)
		w.must(err)
		begin := first.replica.State().Time().Time()
		w.plan(first, vault.NewKey{Name: "later", ActivateAt: begin.Add(time.Hour), DeactivateAt: begin.Add(3 * time.Hour)})
		w.plan(first, vault.NewKey{Name: "turning", Class: "quick", RotateEvery: 10 * time.Hour}) // a signing key: its class alone does not rotate it
		w.never(3*time.Second, "a pre-active key signs", func() bool { return w.signs(first, "later") })

		pass(time.Hour)
		w.becomes(5*time.Second, "later", 1, fsm.StateActive)
		if !w.signs(first, "later") {
			t.Error("it does not sign after its date")
		}
		pass(2 * time.Hour)
		w.becomes(5*time.Second, "later", 1, fsm.StateDeactivated)

		pass(7 * time.Hour)
		w.becomes(5*time.Second, "turning", 2, fsm.StateActive)
		if !w.signs(first, "turning") || stateOf(first, "turning", 1) != fsm.StateActive {
			t.Error("after a rotation both versions should be active")
		}
		pass(2 * time.Hour)
		w.becomes(5*time.Second, "turning", 1, fsm.StateDeactivated)
		pass(8 * time.Hour)
		w.within(5*time.Second, "processing with version 1 ends", func() bool {
			d := mustKey(first, "turning").Versions[0].Dates
			return d != nil && !d.ProcessingEndedAt.IsZero()
		})

		_, _, err = first.vault.Keys.Order(w.ctx(), w.admin, request(), "later", fsm.ChangeKey{Name: "later", Action: fsm.ActionDestroy})
		w.must(err)
		w.never(3*time.Second, "it is destroyed before its time", func() bool { return stateOf(first, "later", 1) != fsm.StateDestroyScheduled })
		pass(7 * 24 * time.Hour)
		w.becomes(10*time.Second, "later", 1, fsm.StateDestroyed)
		v := mustKey(first, "later").Versions[0]
		if v.Blob != nil || v.MAC != nil || v.Destruction.DoneAt.IsZero() {
			t.Errorf("destroyed: %d bytes of blob, %+v", len(v.Blob), v.Destruction)
		}
		want := map[string]int{"key.create": 1, "key.activate": 1, "key.deactivate": 1, "key.destroy": 1, "key.destroying": 1, "key.erased": 3, "key.destroyed": 1, "barrier.done": 2}
		if got := w.actions(first, "later"); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("the log has %v, want %v", got, want)
		}
		turns := len(mustKey(first, "turning").Versions)
		if got := w.actions(first, "turning"); got["key.rotate"] != turns-1 || got["key.end-processing"] == 0 {
			t.Errorf("%d versions: %v", turns, got)
		}

		// A node that is lost for good never gives its receipt: it leaves as an exception, which the key's record names.
		_, _, err = first.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "orphan", Algorithm: hsm.Ed25519})
		w.must(err)
		for _, action := range []fsm.Action{fsm.ActionDeactivate, fsm.ActionDestroy} {
			// Without the override, the destruction would not begin before the lost node is removed.
			change := fsm.ChangeKey{Name: "orphan", Action: action, Reason: "end of life", OverrideInUse: action == fsm.ActionDestroy}
			_, _, err = first.vault.Keys.Order(w.ctx(), w.admin, request(), "orphan", change)
			w.must(err)
		}
		w.kill("n3")
		pass(7 * 24 * time.Hour)
		w.becomes(10*time.Second, "orphan", 1, fsm.StateDestroying)
		order := members.NodeChange{Node: "n3", Action: members.NodeRemove, Reason: "burnt down"}
		if _, err := first.vault.Members.ChangeNode(w.ctx(), w.admin, request(), order); err == nil || !strings.Contains(err.Error(), "--without-receipts") {
			t.Errorf("a node that owes a receipt is removed: %v", err)
		}
		order.WithoutReceipts = true
		_, err = first.vault.Members.ChangeNode(w.ctx(), w.admin, request(), order)
		w.must(err)
		w.becomes(10*time.Second, "orphan", 1, fsm.StateDestroyed)
		if d := mustKey(first, "orphan").Versions[0].Destruction; fmt.Sprint(d.Except) != "[n3]" {
			t.Errorf("destroyed: %+v", d)
		}
		if got := w.actions(first, "orphan"); got["key.erased"] != 2 || got["key.erasure-missing"] != 1 {
			t.Errorf("the log has %v", got)
		}
	})
}

func mustKey(p *process, name fsm.KeyName) fsm.Key {
	k, _ := p.replica.State().Key(name)
	return k
}

func standard(p *process) fsm.Class {
	c, _ := p.replica.State().Classes().Get(fsm.ClassStandard)
	c.Description = ""
	return c
}

// TestDatesAcrossLeaders: many keys become due while leaders come and go; each is done once and none is forgotten.
func TestDatesAcrossLeaders(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		const keys = 40
		begin := time.Now()
		for i := range keys {
			w.plan(first, vault.NewKey{
				Name: fsm.KeyName(fmt.Sprintf("k%02d", i)), ActivateAt: begin.Add(8*time.Second + time.Duration(i)*100*time.Millisecond), DeactivateAt: begin.Add(20 * time.Second),
			})
		}
		time.Sleep(time.Until(begin.Add(8 * time.Second)))
		for range 3 { // in the middle of the work
			w.stepDown()
			time.Sleep(900 * time.Millisecond)
		}
		victim := w.leader()
		w.kill(victim.id)
		w.leader()
		w.restart(victim.id)
		w.serving(3)
		for i := range keys {
			name := fsm.KeyName(fmt.Sprintf("k%02d", i))
			w.becomes(30*time.Second, name, 1, fsm.StateDeactivated)
			if got := w.actions(w.leader(), name); got["key.activate"] != 1 || got["key.deactivate"] != 1 {
				t.Errorf("%s: %v", name, got)
			}
		}
	})
}

// stepDown makes whoever leads hand over.
func (w *world) stepDown() {
	ctx, cancel := context.WithTimeout(w.ctx(), 2*time.Second)
	defer cancel()
	for _, p := range w.live() {
		if p.cluster.IsLeader() {
			_ = p.cluster.StepDown(ctx) // it may have lost its office meanwhile
		}
	}
}

// TestARotationWithoutTheLeadersHSM: a sealed leader has another node make the material; when all are sealed it waits until one is not.
func TestARotationWithoutTheLeadersHSM(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		pass, request := w.epochs()
		first := w.unsealed(3)
		class := standard(first)
		class.Name, class.RotateEvery = "quick", time.Hour
		_, _, err := first.vault.Classes.Create(w.ctx(), w.admin, request(), class)
		w.must(err)
		w.create(first, "turning", hsm.HMACSHA256)
		_, _, err = first.vault.Keys.Order(w.ctx(), w.admin, request(), "turning", fsm.SetKeyClass{Name: "turning", Class: "quick"})
		w.must(err)
		sealed := w.leader().id
		w.kill(sealed)
		w.leader()
		w.restart(sealed)
		w.serving(3)
		w.within(time.Minute, "the sealed node leads", func() bool {
			if w.node(sealed).cluster.IsLeader() {
				return true
			}
			w.stepDown()
			w.leader()
			return false
		})
		if !w.node(sealed).sealed() {
			t.Fatal("this test is about a sealed leader")
		}
		pass(time.Hour)
		w.becomes(10*time.Second, "turning", 2, fsm.StateActive)

		_, err = w.leader().vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{Reason: "drill"})
		w.must(err)
		pass(time.Hour)
		w.never(3*time.Second, "a rotation while every node is sealed", func() bool { return len(mustKey(w.leader(), "turning").Versions) != 2 })
		pass(-2 * time.Hour) // custodians' programs have the bubble's time
	})
}

// TestClocksThatJump: an hour forth and back on the leader and on followers. The leader whose clock is wrong plans and executes no dates and
// goes on with everything else; nothing is done early by the nodes' clock, twice, or never.
func TestClocksThatJump(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		ahead := map[fsm.NodeID]*atomic.Int64{"n1": {}, "n2": {}, "n3": {}}
		w.alter = func(p *process, c *vault.Config) {
			c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead[p.id].Load())) }
		}
		w.unsealed(3)
		for i, jump := range []time.Duration{time.Hour, -time.Hour} {
			leader := w.leader()
			name := fsm.KeyName(fmt.Sprintf("k%d", i))
			w.plan(leader, vault.NewKey{Name: name, ActivateAt: time.Now().Add(12 * time.Second)})

			ahead[leader.id].Store(int64(jump))
			w.refusesDates(leader)
			time.Sleep(2 * time.Second)
			if stateOf(leader, name, 1) != fsm.StatePreActive {
				t.Errorf("%s was activated by a clock that is %s off", name, jump)
			}
			time.Sleep(12 * time.Second)
			if w.leader().id == leader.id && stateOf(leader, name, 1) != fsm.StatePreActive {
				t.Error("a leader that cannot tell the time carries out dates")
			}
			ahead[leader.id].Store(0)
			w.becomes(30*time.Second, name, 1, fsm.StateActive)

			follower := w.followers()[0]
			ahead[follower.id].Store(int64(jump))
			other := name + "-f"
			w.plan(follower, vault.NewKey{Name: other, ActivateAt: time.Now().Add(10 * time.Second)})
			time.Sleep(9 * time.Second)
			if stateOf(leader, other, 1) != fsm.StatePreActive {
				t.Errorf("%s was activated early by a follower's clock", other)
			}
			w.becomes(30*time.Second, other, 1, fsm.StateActive)
			ahead[follower.id].Store(0)
			for _, n := range []fsm.KeyName{name, other} {
				if got := w.actions(leader, n); got["key.activate"] != 1 {
					t.Errorf("%s: %v", n, got)
				}
			}
			if off := time.Until(leader.replica.State().Time().Time()); off > 10*time.Second {
				t.Errorf("the log's time is %s ahead", off)
			}
		}
	})
}

// refusesDates: what is dated is refused with a reason, what only needs a stamp is not, and the status says what is wrong.
func (w *world) refusesDates(leader *process) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.ctx(), 2*time.Second)
	defer cancel()
	_, _, err := leader.vault.Keys.Create(ctx, w.admin, request(), vault.NewKey{
		Name: fsm.KeyName(request()), Algorithm: hsm.Ed25519, ActivateAt: time.Now().Add(time.Hour),
	})
	if !errors.Is(err, control.ErrClock) {
		w.t.Errorf("a dated write on a leader with a wrong clock: %v", err)
	}
	name := fsm.KeyName(request())
	w.create(leader, name, hsm.Ed25519)
	_, err = w.change(ctx, leader, request(), name, fsm.ActionDeactivate)
	w.must(err)
	if _, err := w.change(ctx, leader, request(), name, fsm.ActionDestroy); !errors.Is(err, control.ErrClock) {
		w.t.Errorf("a destruction is scheduled by a wrong clock: %v", err)
	}
	st, err := leader.vault.Members.Status(ctx, w.admin)
	w.must(err)
	for _, n := range st.Nodes {
		if (n.ID == leader.id) != (n.Error != "") {
			w.t.Errorf("status of %s: %q", n.ID, n.Error)
		}
	}
}

// TestAClockThatNobodyAnswersFor: the leader's clock jumps while its questions after the time are lost, and its writes are not. Whoever writes
// meanwhile, at once and with others, gets a stamp of the time that it was, and dates are refused.
func TestAClockThatNobodyAnswersFor(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		var ahead atomic.Int64
		var deaf atomic.Bool
		w.alter = func(p *process, c *vault.Config) {
			c.Peers = deafPeers{c.Peers, &deaf}
			if p.id == "n1" {
				c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			}
		}
		leader := w.unsealed(3)
		if leader != w.leader() || leader.id != "n1" {
			t.Fatal("n1 does not lead")
		}
		for _, jump := range []time.Duration{time.Hour, -time.Hour} {
			w.create(leader, fsm.KeyName("before"+jump.String()), hsm.Ed25519) // compared
			deaf.Store(true)
			ahead.Store(int64(jump))
			var writes sync.WaitGroup
			for i := range 8 {
				writes.Go(func() {
					_, _, err := leader.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: fsm.KeyName(fmt.Sprintf("k%d%s", i, jump)), Algorithm: hsm.Ed25519})
					if err != nil {
						t.Error(err)
					}
				})
			}
			_, _, err := leader.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: fsm.KeyName("d" + jump.String()), Algorithm: hsm.Ed25519, ActivateAt: time.Now().Add(time.Minute)})
			if !errors.Is(err, control.ErrClock) {
				t.Errorf("a dated write: %v", err)
			}
			writes.Wait()
			time.Sleep(20 * time.Second) // it compares again and again, in vain
			w.create(leader, fsm.KeyName("last"+jump.String()), hsm.Ed25519)
			if off := time.Until(leader.replica.State().Time().Time()); off.Abs() > 10*time.Second {
				t.Errorf("after a jump of %s the log's time is %s off", jump, off)
			}
			ahead.Store(0)
			deaf.Store(false)
			w.within(10*time.Second, "dates are planned again", func() bool {
				_, _, err := leader.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: fsm.KeyName(request()), Algorithm: hsm.Ed25519, ActivateAt: time.Now().Add(time.Hour)})
				return err == nil
			})
		}
	})
}

// deafPeers loses questions after the time while deaf is set.
type deafPeers struct {
	control.Peers
	deaf *atomic.Bool
}

func (d deafPeers) Call(ctx context.Context, to fsm.NodeID, kind string, payload []byte) ([]byte, error) {
	if kind == "clock" && d.deaf.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return d.Peers.Call(ctx, to, kind, payload)
}

// TestRotationsByDateKeepExportability, and lose it with the key: nobody asks a person then.
func TestRotationsByDateKeepExportability(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		pass, request := w.epochs()
		first := w.unsealed(3)
		class := standard(first)
		class.Name, class.RotateEvery = "quick", 10*time.Hour
		_, _, err := first.vault.Classes.Create(w.ctx(), w.admin, request(), class)
		w.must(err)
		w.plan(first, vault.NewKey{Name: "out", Algorithm: hsm.AES256GCM, Class: "quick", Exportable: true})
		w.plan(first, vault.NewKey{Name: "kept", Algorithm: hsm.AES256GCM, Class: "quick"})
		pass(10 * time.Hour)
		w.becomes(5*time.Second, "out", 2, fsm.StateActive)
		w.becomes(5*time.Second, "kept", 2, fsm.StateActive)
		if !mustKey(first, "out").Versions[1].Exportable || mustKey(first, "kept").Versions[1].Exportable {
			t.Error("a rotation changed what the keys were born as")
		}
		_, _, _, err = first.vault.Keys.Update(w.ctx(), w.admin, request(), fsm.UpdateKey{Name: "out", NeverExportable: true})
		w.must(err)
		pass(10 * time.Hour)
		w.becomes(5*time.Second, "out", 3, fsm.StateActive)
		if mustKey(first, "out").Versions[2].Exportable {
			t.Error("what is never to be exported got exportable material")
		}
	})
}
