package cluster_test

import (
	"crypto"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
)

// frailKey is a node's key in a device that can fail.
type frailKey struct {
	crypto.Signer
	fails  atomic.Bool
	losses atomic.Uint64
}

func (k *frailKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if k.fails.Load() {
		return nil, errors.New("CKR_FUNCTION_FAILED")
	}
	return k.Signer.Sign(random, digest, opts)
}

// TestFitnessMovesTheLeadershipOnlyWhereThatHelps starts each case with n1 as the preferred leader.
func TestFitnessMovesTheLeadershipOnlyWhereThatHelps(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const ms = time.Millisecond
	type keys = map[cluster.NodeID]*frailKey
	disks := func(w *world, lasting time.Duration, n1, n2, n3 time.Duration) {
		for id, fsync := range map[cluster.NodeID]time.Duration{"n1": n1, "n2": n2, "n3": n3} {
			clustertest.SlowDisk(w.nodes[id].storage, fsync)
			defer clustertest.SlowDisk(w.nodes[id].storage, 0)
		}
		time.Sleep(lasting) // of the bubble's clock, as everywhere below
	}
	devices := func(lasting time.Duration, all ...*frailKey) {
		for _, k := range all {
			k.fails.Store(true)
			defer k.fails.Store(false)
		}
		time.Sleep(lasting)
	}
	for name, c := range map[string]struct {
		fault     func(*world, keys)
		fit       bool // n1, at the end
		handovers int
		leader    cluster.NodeID // empty: not n1
	}{
		"a busy machine": {fit: true, leader: "n1", fault: func(w *world, k keys) {
			devices(3*time.Second, k["n1"])
			for range 3 {
				disks(w, 12*time.Second, 700*ms, 0, 0)
				disks(w, 3*time.Second, 2000*ms, 0, 0)
				disks(w, 25*time.Second, 80*ms, 0, 0)
			}
		}},
		"disks around the limit": {leader: "n1", fault: func(w *world, _ keys) { disks(w, time.Minute, 120*ms, 90*ms, 60*ms) }},
		"all disks are slow, and recover": {fit: true, leader: "n1", fault: func(w *world, _ keys) {
			disks(w, time.Minute, 500*ms, 500*ms, 500*ms)
			time.Sleep(time.Minute)
		}},
		"all devices fail, and recover": {fit: true, leader: "n1", fault: func(_ *world, k keys) {
			devices(time.Minute, k["n1"], k["n2"], k["n3"])
			time.Sleep(time.Minute)
		}},
		"no successor would have a majority": {leader: "n1", fault: func(w *world, k keys) {
			w.kill("n3")
			devices(time.Minute, k["n1"])
		}},
		"the quorum needs the slow disk": {leader: "n1", fault: func(w *world, _ keys) {
			w.kill("n3")
			disks(w, 90*time.Second, 300*ms, 0, 0)
		}},
		"the quorum needs one of two slow disks": {leader: "n1", fault: func(w *world, _ keys) {
			disks(w, 90*time.Second, 300*ms, 300*ms, 0)
		}},
		"the quorum needs the slow disk no longer": {handovers: 1, fault: func(w *world, _ keys) {
			w.stop("n3")
			disks(w, time.Minute, 300*ms, 0, 0)
			w.start("n3")
			disks(w, time.Minute, 300*ms, 0, 0)
		}},
		"the fittest takes over": {handovers: 1, leader: "n3", fault: func(w *world, _ keys) {
			disks(w, 30*time.Second, 0, 200*ms, 0)
			disks(w, time.Minute, 3000*ms, 200*ms, 0)
		}},
		"a follower restarts before the failure is noticed": {handovers: 1, fault: func(w *world, k keys) {
			k["n1"].fails.Store(true)
			w.stop("n3")
			w.start("n3")
			devices(30*time.Second, k["n1"])
		}},
		"the missing voter returns much later": {handovers: 1, fault: func(w *world, k keys) {
			w.stop("n3")
			k["n1"].fails.Store(true)
			time.Sleep(time.Minute)
			w.start("n3")
			devices(30*time.Second, k["n1"])
		}},
		"the leader can open no connection": {fit: true, handovers: 1, fault: func(w *world, _ keys) {
			w.net.DropDials("n1", "n2")
			w.net.DropDials("n1", "n3")
			time.Sleep(2 * time.Minute)
		}},
		"losses between the probes": {handovers: 1, fault: func(_ *world, k keys) {
			for range 6 {
				k["n1"].losses.Add(1)
				time.Sleep(10 * time.Second)
			}
		}},
		"a recovered node leads again": {fit: true, handovers: 2, leader: "n1", fault: func(_ *world, k keys) {
			devices(30*time.Second, k["n1"])
			time.Sleep(2 * time.Minute)
		}},
		"but not after relapses": {handovers: 3, fault: func(_ *world, k keys) {
			for range 3 {
				devices(30*time.Second, k["n1"])
				time.Sleep(150 * time.Second)
			}
			devices(30*time.Second, k["n1"])
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(t *testing.T, w *world) {
				k := keys{}
				w.tune = func(c *cluster.Config) {
					k[c.ID] = &frailKey{Signer: c.Key}
					c.Key, c.DeviceLosses, c.PreferLeader = k[c.ID], k[c.ID].losses.Load, c.ID == "n1"
				}
				first, observer := w.form(3), w.nodes["n2"]
				time.Sleep(10 * time.Second)
				done := make(chan struct{})
				go func() { defer close(done); c.fault(w, k) }()
				leader, handovers := first.id, 0
				for watching := true; watching; {
					select {
					case <-done:
						watching = false
					case <-time.After(time.Second):
					}
					if id, known := observer.Leader(); known && id != leader {
						leader, handovers = id, handovers+1
					}
				}
				if f := first.Fitness(); f.Fit() != c.fit {
					t.Errorf("n1 reports %+v", f)
				}
				if handovers != c.handovers || leader != c.leader && (c.leader != "" || leader == "n1") {
					t.Errorf("%s leads after %d handovers, want %q after %d", leader, handovers, c.leader, c.handovers)
				}
				w.propose(w.nodes[leader], "set x")
				time.Sleep(10 * time.Second) // slow writes end
			})
		})
	}
}

func TestAPreferredNodeWaitsWhileTheQuorumNeedsASlowLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	inWorld(t, func(t *testing.T, w *world) {
		first := w.form(3)
		w.tune = func(c *cluster.Config) { c.PreferLeader = c.ID == "n2" }
		w.stop("n2")
		clustertest.SlowDisk(first.storage, 300*time.Millisecond)
		time.Sleep(time.Minute) // of the bubble's clock
		w.start("n2")
		time.Sleep(4 * time.Second) // too short for a handover
		w.kill("n3")
		time.Sleep(time.Minute)
		if !first.IsLeader() {
			t.Error("n1 has handed over")
		}
		clustertest.SlowDisk(first.storage, 0)
		w.within(2*time.Minute, "n2 leads", w.nodes["n2"].IsLeader)
	})
}
