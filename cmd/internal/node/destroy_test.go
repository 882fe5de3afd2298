package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// datedWorld is a world on real files in which keys are destroyed.
type datedWorld struct {
	*world
	pass    func(time.Duration)
	request func() fsm.RequestID
}

func (w *world) withDays() datedWorld {
	w.files, w.persistent = true, true
	pass, request := w.epochs()
	return datedWorld{w, pass, request}
}

// doom makes a key and orders its destruction after so many days. It returns the public half.
func (c datedWorld) doom(name fsm.KeyName, days time.Duration) []byte {
	c.t.Helper()
	p := c.leader()
	k, _, err := p.vault.Keys.Create(c.ctx(), c.admin, c.request(), vault.NewKey{Name: name, Algorithm: hsm.ECDSAP256})
	c.must(err)
	for _, order := range []fsm.ChangeKey{{Action: fsm.ActionCompromise}, {Action: fsm.ActionDestroy, After: days * 24 * time.Hour}} {
		order.Name, order.Reason = name, "a test"
		_, _, err = p.vault.Keys.Order(c.ctx(), c.admin, c.request(), name, order)
		c.must(err)
	}
	return k.Versions[0].PublicKey
}

// begins waits until the leader has looked at its clock, and carried a destruction out.
func (c datedWorld) begins(name fsm.KeyName) {
	c.t.Helper()
	c.within(15*time.Second, "the destruction of "+string(name)+" begins", func() bool { return stateOf(c.leader(), name, 1) != fsm.StateDestroyScheduled })
}

// destroyed waits for all receipts, at most limit after the destruction has begun. Then the thief must find nothing. It returns what the log says of each node.
func (c datedWorld) destroyed(limit time.Duration, name fsm.KeyName, public []byte) (receipts string) {
	c.t.Helper()
	c.begins(name)
	c.within(limit, string(name)+" is destroyed on every node", func() bool {
		return !slices.ContainsFunc(c.live(), func(p *process) bool { return stateOf(p, name, 1) != fsm.StateDestroyed })
	})
	var dirs []string
	for _, p := range c.live() {
		dirs = append(dirs, p.cfg.DataDir)
	}
	if found := c.robbed(c.live()...).finds(public, dirs...); len(found) > 0 {
		c.t.Errorf("%s is destroyed, and the thief has it from %q", name, found)
	}
	page, err := c.leader().vault.Record.History(c.ctx(), c.admin, name, "", 100)
	c.must(err)
	var all []string
	for _, e := range page.Events {
		if e.Action == "key.erased" || e.Action == "key.erasure-missing" {
			all = append(all, e.Detail)
		}
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

func TestDestroyedMeansGone(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) { w.destroyedMeansGone() })
}

// destroyedMeansGone is the proof. Of four nodes one is sealed and one a witness. The key is in every log, in snapshots, in an unfinished one, and in what was put aside.
func (w *world) destroyedMeansGone() {
	t, c := w.t, w.withDays()
	w.persistent, w.witness = false, "w"
	w.tune = func(c *cluster.Config) { c.SnapshotThreshold, c.SnapshotInterval = 4, time.Second }
	first := w.form(3)
	w.join("w", first)
	w.genesis(first)
	w.unseal("n1", "n2", "n3")
	w.stop("n3")
	w.start("n3")
	w.create(first, "kept", hsm.ECDSAP256)
	public, kept := c.doom("doomed", 7), mustKey(first, "kept").Versions[0].PublicKey
	w.create(first, "later", hsm.ECDSAP256)
	time.Sleep(5 * time.Second) // of the bubble's clock
	synctest.Wait()             // a snapshot may be due at the same instant

	image := t.TempDir() // of all disks, before the destruction
	for _, p := range w.live() {
		own := filepath.Join(p.cfg.DataDir, datadir.ClusterDir)
		snapshots, err := filepath.Glob(filepath.Join(own, "snapshots", "*"))
		w.must(errors.Join(err, os.Mkdir(filepath.Join(own, "damaged"), 0o700)))
		w.must(errors.Join(copyAny(slices.Max(snapshots), filepath.Join(own, "snapshots", "1-2-3.tmp")), copyAny(filepath.Join(own, "raft.db"), filepath.Join(own, "damaged", "copy"))))
		found := strings.Join(w.robbed(p).finds(public, p.cfg.DataDir), " ")
		for _, place := range []string{"raft.db", "state.bin", ".tmp", "damaged"} {
			if !strings.Contains(found, place) {
				t.Errorf("before the destruction the thief gets nothing from %s of %s, only from %q", place, p.id, found)
			}
		}
		w.must(copyNode(p.cfg.DataDir, filepath.Join(image, string(p.id))))
	}

	c.pass(7 * 24 * time.Hour)
	if got := c.destroyed(time.Second, "doomed", public); strings.Count(got, "erasure=file storage_epoch=2") != 4 {
		t.Errorf("receipts: %s", got)
	}
	th := w.robbed(w.live()...)
	if found := append(th.finds(public, image), th.finds(kept, image)...); len(found) > 0 {
		t.Errorf("copies from before open with the tokens of now: %q", found)
	}
	for _, p := range w.live() {
		if len(th.finds(kept, p.cfg.DataDir)) == 0 {
			t.Errorf("the thief is blind: he does not find the other key on %s", p.id)
		}
	}
	for _, id := range []fsm.NodeID{"n3", "w"} {
		w.stop(id)
		w.must(w.start(id).cluster.Behind())
	}
	if !w.signs(first, "kept") || !w.signs(w.node("n2"), "kept") {
		t.Error("the other key is not used")
	}
}

type faultyToken struct {
	token.Token
	at func(ctx context.Context, step string) error
}

func (f faultyToken) Storage() hsm.Storage { return faulty{f.Token.Storage(), f.at} }

// faulty is a storage key that can fail or hang at a step of a roll.
type faulty struct {
	hsm.Storage
	at func(ctx context.Context, step string) error
}

func (f faulty) BeginStorageEpoch(ctx context.Context, epoch uint32) error {
	return f.around(ctx, "begin", func() error { return f.Storage.BeginStorageEpoch(ctx, epoch) })
}

func (f faulty) EndStorageEpoch(ctx context.Context, epoch uint32) error {
	return f.around(ctx, "end", func() error { return f.Storage.EndStorageEpoch(ctx, epoch) })
}

func (f faulty) around(ctx context.Context, step string, do func() error) error {
	if err := f.at(ctx, "before "+step); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	return f.at(ctx, "after "+step)
}

// faults gives a node such a token.
func (w *world) faults(id fsm.NodeID, at func(context.Context, string) error) {
	w.tokens[id] = func() (token.Token, error) {
		t, err := soft.Open(filepath.Join(w.config(id).DataDir, token.SoftFile), pin, cheap)
		return faultyToken{t, at}, err
	}
}

// TestTheLeaderDiesInADestruction of two keys at once, around each change of its token. No receipt of its is in until it is back and has erased. cluster has the steps between.
func TestTheLeaderDiesInADestruction(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, step := range []string{"before begin", "after begin", "before end", "after end"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				c := w.withDays()
				w.tune = func(c *cluster.Config) { c.EraseEvery = time.Second } // a roll may begin between the two
				var reached atomic.Bool
				w.faults("n1", func(ctx context.Context, at string) error {
					if at == step && !reached.Swap(true) {
						<-ctx.Done()
					}
					return ctx.Err()
				})
				w.unsealed(3)
				public, other := c.doom("doomed", 7), c.doom("other", 7)
				c.pass(7 * 24 * time.Hour)
				if w.within(15*time.Second, "the step", reached.Load); w.leader().id != "n1" {
					t.Fatal("n1 does not lead")
				}
				w.kill("n1")
				next := w.leader()
				w.never(10*time.Second, "it is called destroyed", func() bool { return stateOf(next, "doomed", 1) == fsm.StateDestroyed })
				w.restart("n1")
				c.destroyed(15*time.Second, "doomed", public)
				c.destroyed(15*time.Second, "other", other)
			})
		})
	}
}

// TestADeviceIsGoneInADestruction, for a minute and in the middle of its roll. Its node serves and obeys meanwhile.
func TestADeviceIsGoneInADestruction(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		c := w.withDays()
		var back atomic.Bool
		w.faults("n2", func(_ context.Context, at string) error {
			if at == "before end" && !back.Load() {
				return hsm.ErrLost
			}
			return nil
		})
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		public, n2 := c.doom("doomed", 7), w.node("n2")
		c.pass(7 * 24 * time.Hour)
		c.begins("doomed")
		for range 12 {
			if time.Sleep(5 * time.Second); !w.signs(n2, "pay") || stateOf(first, "doomed", 1) != fsm.StateDestroying {
				t.Fatalf("n2 does not serve, or the key is %s", stateOf(first, "doomed", 1))
			}
		}
		if _, err := w.change(w.ctx(), n2, c.request(), "pay", fsm.ActionSuspend); err != nil || w.signs(n2, "pay") {
			t.Errorf("a suspension during the roll: %v", err)
		}
		if says := w.statusOf("n2").Error; !strings.Contains(says, "has not erased") || !strings.Contains(says, "needs its HSM") {
			t.Errorf("its status says %q", says)
		}
		back.Store(true)
		c.destroyed(5*time.Second, "doomed", public)
	})
}

// TestAnAbsentNodeErasesBeforeItServes, whether it was off or cut off, and although it has rolled a moment before.
func TestAnAbsentNodeErasesBeforeItServes(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		c := w.withDays()
		w.tune = func(c *cluster.Config) {
			if c.ID != "n3" {
				c.EraseEvery = time.Second
			}
		}
		var gone atomic.Bool
		w.faults("n3", func(context.Context, string) error {
			if gone.Load() {
				return hsm.ErrLost
			}
			return nil
		})
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		keys := [][]byte{c.doom("k0", 7), c.doom("k1", 14)}
		for i, away := range []struct{ leave, comeBack func(fsm.NodeID) }{{w.kill, func(id fsm.NodeID) { w.restart(id) }}, {w.isolate, w.rejoin}} {
			name := fsm.KeyName(fmt.Sprint("k", i))
			// Look before it leaves: on its return it may install a snapshot, which can overwrite the key by chance.
			if n3 := w.node("n3"); len(w.robbed(n3).finds(keys[i], n3.cfg.DataDir)) == 0 {
				t.Errorf("key %s is not on its disk, so nothing is proved", name)
			}
			away.leave("n3")
			gone.Store(true)
			time.Sleep(5 * time.Second) // of the bubble's clock
			c.pass(7 * 24 * time.Hour)
			w.within(20*time.Second, "the others have erased", func() bool {
				d := mustKey(first, name).Versions[0].Destruction
				return d != nil && len(d.Receipts) == 2
			})
			away.comeBack("n3")
			n3 := w.node("n3")
			w.never(15*time.Second, "n3 serves with the key on its disk", func() bool { return n3.vault.Seal.Ready() == nil })
			if _, err := n3.vault.Crypto.Sign(w.ctx(), w.admin, "pay", 0, message(1)); err == nil ||
				!strings.Contains(err.Error(), "was offline when a key was destroyed; call another node") {
				t.Errorf("it says: %v", err)
			}
			if standing := w.statusOf("n3").Standing; standing == "serving" || n3.vault.Seal.Holds() && !n3.facts().NoLease {
				t.Errorf("the status says %q, or its alerts take it for serving", standing)
			}
			gone.Store(false)
			w.within(5*time.Second, "n3 serves", func() bool { return w.signs(n3, "pay") })
			c.destroyed(5*time.Second, name, keys[i])
		}
	})
}

// TestDestructionsShareRolls: the first is erased at once. Two more wait for the next roll, and no longer than the setting says.
func TestDestructionsShareRolls(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		const every = time.Minute
		c := w.withDays()
		w.tune = func(c *cluster.Config) { c.EraseEvery = every }
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		keys := map[fsm.KeyName][]byte{"a": c.doom("a", 7), "c": c.doom("c", 8), "d": c.doom("d", 9)}
		c.pass(7 * 24 * time.Hour)
		c.destroyed(time.Second, "a", keys["a"])
		rolled := time.Now()
		for _, name := range []fsm.KeyName{"c", "d"} {
			c.pass(24 * time.Hour)
			c.begins(name)
			w.never(5*time.Second, "a second roll, or no service", func() bool { return stateOf(first, name, 1) != fsm.StateDestroying || first.vault.Seal.Ready() != nil })
		}
		for _, name := range []fsm.KeyName{"c", "d"} {
			if d := c.destroyed(every+time.Second-time.Since(rolled), name, keys[name]); d != "node=n1 erasure=file storage_epoch=3" {
				t.Errorf("%s: %+v", name, d)
			}
		}
	})
}

// TestNodesComeAndGoInADestruction: n1 leads, and cannot erase yet. So it sends the key to a node that joins, and to one that lost its disk after its receipt. n3 leaves.
func TestNodesComeAndGoInADestruction(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		c := w.withDays()
		var back atomic.Bool
		for _, id := range []fsm.NodeID{"n1", "n3"} {
			w.faults(id, func(context.Context, string) error {
				if !back.Load() {
					return hsm.ErrLost
				}
				return nil
			})
		}
		first := w.unsealed(3)
		public := c.doom("doomed", 7)
		c.pass(7 * 24 * time.Hour)
		receipts := func(n int) {
			w.within(30*time.Second, fmt.Sprint(n, " receipts"), func() bool {
				d := mustKey(first, "doomed").Versions[0].Destruction
				return d != nil && len(d.Receipts) == n
			})
		}
		receipts(1)
		w.stop("n2")
		w.must(os.RemoveAll(filepath.Join(w.config("n2").DataDir, datadir.ClusterDir)))
		n2 := w.start("n2")
		w.within(30*time.Second, "n2 erases again", func() bool { return n2.cluster.Eraser.Done().Epoch == 3 })

		ticket, _, _, err := first.vault.Members.CreateJoinToken(w.ctx(), w.admin, c.request(), members.Invitation{Node: "n4"})
		w.must(err)
		key := w.newToken("n4")
		m, err := w.knock("n4", key, ticket, first)
		w.must(errors.Join(err, datadir.SaveMembership(w.config("n4").DataDir, m), key.Close()))
		w.start("n4")
		receipts(2)

		order := members.NodeChange{Node: "n3", Action: members.NodeRemove, Reason: "its device is broken", WithoutReceipts: true}
		_, err = first.vault.Members.ChangeNode(w.ctx(), w.admin, c.request(), order)
		w.must(err)
		w.stop("n3")
		w.forget("n3")
		back.Store(true)
		if d := c.destroyed(15*time.Second, "doomed", public); strings.Count(d, "erasure=file") != 3 || !strings.Contains(d, "node=n3; node=n4") {
			t.Errorf("%+v", d)
		}
	})
}
