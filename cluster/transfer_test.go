package cluster_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
)

// withoutDevice makes the device of n1 fail while it leads across 200 ms and takes writes. The caller must stop the writes.
func (w *world) withoutDevice() (stop func()) {
	w.recordsLength()
	recorded := w.tune
	key := &frailKey{}
	w.tune = func(c *cluster.Config) {
		recorded(c)
		if c.ID == "n1" {
			key.Signer = c.Key
			c.Key = key
		}
	}
	first := w.form(3)
	w.spread(apart(200))
	time.Sleep(20 * time.Second) // of the bubble's clock, as everywhere below
	// Restarts close the spare connections that raft opened while the nodes were near each other.
	for _, id := range []cluster.NodeID{"n2", "n3"} {
		w.stop(id)
		w.start(id)
		time.Sleep(10 * time.Second)
	}
	if !first.IsLeader() {
		w.t.Fatal("n1 lost the leadership before its device failed")
	}
	ctx, cancel := context.WithCancel(w.t.Context())
	var writers sync.WaitGroup
	for range 3 {
		writers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				_, _, _ = first.Propose(ctx, []byte("set x")) // a handover refuses writes
			}
		})
	}
	key.fails.Store(true)
	return func() { cancel(); writers.Wait() }
}

func TestADistantLeaderWithoutItsDeviceHandsOver(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Run("by itself", func(t *testing.T) {
		inWorld(t, func(_ *testing.T, w *world) {
			defer w.withoutDevice()()
			w.within(30*time.Second, "another leader", func() bool { return w.nodes["n2"].IsLeader() || w.nodes["n3"].IsLeader() })
			w.write("n2", "set y", 5*time.Second)
		})
	})
	for range 4 { // one of raft's connections may be free by chance
		t.Run("at the first attempt", func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				defer w.withoutDevice()()
				time.Sleep(2 * time.Second)
				must(t, w.nodes["n1"].TransferTo(t.Context(), "n2"))
				w.propose(w.leader("n2"), "set y")
			})
		})
	}
}

func TestALeaderHandsOverThroughARelay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.form(3)
		time.Sleep(10 * time.Second)
		w.net.Isolate("n3", "n1")
		w.within(time.Minute, "n2 to relay", func() bool { return w.via("n1", "n3") == "n2" && w.via("n3", "n1") == "n2" })
		time.Sleep(10 * time.Second)
		must(t, first.TransferTo(t.Context(), "n3"))
		w.propose(w.leader("n3"), "set x")
	})
}

func TestOnlyTheCurrentLeaderHandsOver(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		term := w.form(3).Term()
		ask := func(as cluster.NodeID, term uint64) error {
			_, err := cluster.Invoke[struct{}](t.Context(), rawPeer(t, w, as, "n2"), cluster.MethodTakeOver, term)
			return err
		}
		for name, err := range map[string]error{"a follower": ask("n3", term), "an earlier term": ask("n1", term-1)} {
			if !errors.As(err, new(*cluster.RemoteError)) {
				t.Errorf("%s: %v", name, err)
			}
		}
		w.never(2*time.Second, "an election", func() bool { return w.nodes["n2"].Term() != term })
		must(t, ask("n1", term))
		w.leader("n2")
	})
}
