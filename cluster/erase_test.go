package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cluster/store"
)

// devices are those of a world's nodes. step is told of each operation of a device, and of each write to a storage, before it happens.
type devices struct {
	of   map[cluster.NodeID]*clustertest.Device
	step atomic.Pointer[func(id cluster.NodeID, what string) error]
}

func (d *devices) at(step func(cluster.NodeID, string) error) { d.step.Store(&step) }

// sealed gives every node a device, and a keyring on it.
func (w *world) sealed() *devices {
	d := &devices{of: map[cluster.NodeID]*clustertest.Device{}}
	d.at(func(cluster.NodeID, string) error { return nil })
	w.tune = func(c *cluster.Config) {
		id := c.ID
		step := func(what string) error { return (*d.step.Load())(id, what) }
		if d.of[id] == nil {
			d.of[id] = clustertest.NewDevice()
		}
		d.of[id].Before = step
		ring, err := store.OpenKeyring(w.t.Context(), d.of[id])
		if err != nil {
			w.t.Fatal(err)
		}
		s := stepping{c.Storage.Logs, c.Storage.Stable, c.Storage.Snapshots, step}
		c.Sealer, c.Storage = ring, &cluster.Storage{Logs: s, Stable: s, Snapshots: s}
	}
	return d
}

type stepping struct {
	raft.LogStore
	raft.StableStore
	raft.SnapshotStore
	step func(string) error
}

func (s stepping) StoreLogs(l []*raft.Log) error {
	return errors.Join(s.step("store entries"), s.LogStore.StoreLogs(l))
}

func (s stepping) DeleteRange(a, b uint64) error {
	return errors.Join(s.step("delete entries"), s.LogStore.DeleteRange(a, b))
}

func (s stepping) Set(key, value []byte) error {
	return errors.Join(s.step("set "+string(key)), s.StableStore.Set(key, value))
}

func (s stepping) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if err := s.step("create a snapshot"); err != nil {
		return nil, err
	}
	return s.SnapshotStore.Create(v, index, term, c, at, t)
}

func (s stepping) Remove(id string) error {
	return errors.Join(s.step("remove a snapshot"), s.SnapshotStore.(interface{ Remove(string) error }).Remove(id))
}

func (w *world) erase(p *process, through uint64) cluster.Erased {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Hour)
	defer cancel()
	done, err := p.Eraser.Erase(ctx, through)
	if err != nil || done.Through < through {
		w.t.Fatalf("%s erases through %d: %+v, %v", p.id, through, done, err)
	}
	return done
}

// erased checks what a roll promises, and that the node starts with what is left.
func (w *world) erased(d *devices, id cluster.NodeID, done cluster.Erased) {
	w.t.Helper()
	if held, _ := d.of[id].StorageEpochs(w.t.Context()); !slices.Equal(held, []uint32{done.Epoch}) || done.Epoch < 2 {
		w.t.Errorf("after %+v the device holds %v", done, held)
	}
	s := w.nodes[id].storage
	first, _ := s.Logs.FirstIndex()
	all, _ := s.Snapshots.List()
	if first != 0 && first < done.Through || len(all) != 1 || all[0].Index < done.Through {
		w.t.Errorf("after %+v the log begins with %d, and there are the snapshots %v", done, first, all)
	}
	w.stop(id)
	if got := w.start(id).Eraser.Done(); got != done {
		w.t.Errorf("the next process knows of %+v, want %+v", got, done)
	}
}

// allGoOn writes once more, and waits until all have it.
func (w *world) allGoOn() {
	w.t.Helper()
	index := w.propose(w.leader(), "set last")
	for id, p := range w.nodes {
		w.within(30*time.Second, string(id)+" has the last entry", func() bool { return p.reg.applied() >= index })
	}
}

// TestALeaderDiesAtEveryStepOfARoll: its disk and its device stay as they were before that step. The next process starts, and finishes the roll.
func TestALeaderDiesAtEveryStepOfARoll(t *testing.T) {
	var steps []string
	for k, more := 0, true; more; k++ {
		inWorld(t, func(t *testing.T, w *world) {
			d := w.sealed()
			leader := w.form(3)
			through := w.propose(leader, "set secret")
			reached, proceed := make(chan string), make(chan struct{})
			var count atomic.Int64
			d.at(func(id cluster.NodeID, what string) error {
				if id == leader.id && count.Add(1) == int64(k+1) {
					reached <- what
					<-proceed
				}
				return nil
			})
			ended := make(chan struct{})
			go func() { _, _ = leader.Eraser.Erase(t.Context(), through); close(ended) }()
			select {
			case what := <-reached:
				steps = append(steps, what)
			case <-ended:
				more = false
				d.at(func(cluster.NodeID, string) error { return nil })
				return
			}
			disk, err := clustertest.CopyStorage(leader.storage)
			if err != nil {
				t.Fatal(err)
			}
			device := d.of[leader.id].Copy()
			close(proceed)
			w.kill(leader.id)
			<-ended
			leader.storage, d.of[leader.id] = disk, device
			w.leader(slices.DeleteFunc([]cluster.NodeID{"n1", "n2", "n3"}, func(id cluster.NodeID) bool { return id == leader.id })...)
			again := w.start(leader.id)
			if again.Eraser.Done().Through != 0 {
				t.Errorf("before %q the roll counts as complete", steps[k])
			}
			w.erased(d, leader.id, w.erase(again, through))
			w.allGoOn()
		})
	}
	for _, want := range []string{"begin", "wrap", "create a snapshot", "set conclave/cut", "delete entries", "set CurrentTerm", "store entries", "end", "set conclave/erased"} {
		if !slices.Contains(steps, want) {
			t.Errorf("nobody died before %q: %q", want, steps)
		}
	}
}

// TestARollNeedsNobodyElse: a node starts from its snapshot without a leader. Raft takes no other then, so that one is sealed again.
func TestARollNeedsNobodyElse(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		d := w.sealed()
		leader := w.form(3)
		through := w.propose(leader, "set secret")
		d.at(func(_ cluster.NodeID, what string) error {
			if what == "end" {
				return errors.New("the device is gone")
			}
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := leader.Eraser.Erase(ctx, through); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "the device is gone") {
			t.Errorf("a roll that cannot end: %v", err)
		}
		for id := range w.nodes {
			w.kill(id)
		}
		d.at(func(cluster.NodeID, string) error { return nil })
		done := w.erase(w.start(leader.id), through)
		if done.Epoch != 3 {
			t.Errorf("epoch %d; the interrupted roll must be followed by a whole one", done.Epoch)
		}
		w.erased(d, leader.id, done)
	})
}

// TestRollsAreBatched: the first comes at once, the next after EraseEvery, and serves all who wait. Writes go on meanwhile.
func TestRollsAreBatched(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		d := w.sealed()
		leader := w.form(1)
		began := time.Now()
		first := w.erase(leader, w.propose(leader, "set a"))
		if time.Since(began) > time.Second || w.erase(leader, first.Through) != first {
			t.Errorf("the first roll took %s, or was done twice", time.Since(began))
		}
		var callers sync.WaitGroup
		for i := range 5 {
			through := w.propose(leader, fmt.Sprint("set b", i))
			callers.Go(func() {
				done, err := leader.Eraser.Erase(t.Context(), through)
				if took := time.Since(began); err != nil || done.Epoch != first.Epoch+1 || took < cluster.DefaultEraseEvery || took > cluster.DefaultEraseEvery+2*time.Second {
					t.Errorf("%+v, %v after %s", done, err, took)
				}
			})
		}
		callers.Wait()
		w.erased(d, leader.id, leader.Eraser.Done())
		if _, err := leader.Eraser.Erase(t.Context(), 1000); !errors.Is(err, cluster.ErrStopped) {
			t.Errorf("a node that has ended: %v", err)
		}
	})
}

func TestNothingIsErasedWithoutAKeyring(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		if _, err := w.form(1).Eraser.Erase(t.Context(), 1); !errors.Is(err, cluster.ErrNoKeyring) {
			t.Error(err)
		}
	})
}

// TestALostAnswerAndARoll: a follower applies entries, and its answer is lost. Then it, or the leader, deletes the entries before them. The leader's snapshot is older
// than the follower's state, which would make it a usurper if it were sent.
func TestALostAnswerAndARoll(t *testing.T) {
	for _, who := range []string{"follower", "leader"} {
		t.Run(who, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				d := w.sealed()
				leader := w.form(3)
				follower := w.follower()
				others := w.others(follower.id)
				w.net.Isolate(string(follower.id), others...)
				w.propose(leader, "set a")
				w.propose(leader, "set b")
				through := w.propose(leader, "set c")
				// The leader's message to the follower must stall before the last entry exists. It could otherwise carry
				// that entry without its commit, and the follower would have nothing more to store.
				synctest.Wait()
				snapped, proceed, stored := make(chan struct{}), make(chan struct{}), make(chan struct{}, 1)
				d.at(func(id cluster.NodeID, what string) error {
					if id == leader.id && what == "set conclave/cut" {
						close(snapped)
						<-proceed
					}
					if id == follower.id && what == "store entries" {
						w.net.Isolate(string(id), others...)
						stored <- struct{}{}
					}
					return nil
				})
				if who == "leader" {
					go func() { _, _ = leader.Eraser.Erase(t.Context(), through) }()
					<-snapped
				}
				last := w.propose(leader, "set d")
				for follower.reg.applied() < last {
					w.net.Heal()
					select {
					case <-stored:
					case <-time.After(time.Minute):
						d.at(func(cluster.NodeID, string) error { return nil })
						close(proceed)
						t.Fatalf("the follower stores no more entries, and has applied %d of %d", follower.reg.applied(), last)
					}
					synctest.Wait()
				}
				d.at(func(cluster.NodeID, string) error { return nil })
				close(proceed)
				w.erase(map[string]*process{"follower": follower, "leader": leader}[who], through)
				w.never(20*time.Second, "the leader changes", func() bool { return !leader.IsLeader() })
				w.net.Heal()
				w.allGoOn()
				if err := follower.Trouble(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
