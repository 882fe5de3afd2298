package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/clustertest"
)

// writers keeps callers writing entries of one size at the leader, through its throttle.
type writers struct {
	written atomic.Int64
	slowest atomic.Int64 // the longest that a write took
	stop    func()
}

func (w *world) writers(leader *process, callers, size int) *writers {
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	all := &writers{stop: func() { cancel(); running.Wait() }}
	command := []byte("set " + strings.Repeat("x", size))
	for range callers {
		running.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				done, err := leader.Throttle(ctx, len(command))
				if err == nil {
					_, _, err = leader.Propose(ctx, command)
					done()
				}
				if ctx.Err() != nil {
					return
				}
				if err != nil {
					w.t.Error(err)
					return
				}
				all.written.Add(1)
				if took := int64(time.Since(began)); took > all.slowest.Load() {
					all.slowest.Store(took)
				}
			}
		})
		time.Sleep(time.Millisecond) // callers are not in step
	}
	return all
}

// rate counts the writes per second for a while.
func (ws *writers) rate(d time.Duration) int {
	before := ws.written.Load()
	time.Sleep(d)
	return int(float64(ws.written.Load()-before) / d.Seconds())
}

// TestAWriteCostsWhatDistanceDemands: one round trip to the leader and one from there to the nearest majority, also beside other writes.
func TestAWriteCostsWhatDistanceDemands(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		layout   clustertest.RoundTrips
		majority int // the leader's round trip to it, in milliseconds
	}{
		"three sites": {threeSites, 80}, "five sites": {clustertest.FiveSites(), 80}, "400 ms": {farthest, 400},
		"a majority in one site": {clustertest.RoundTrips{{0, 1, 180}, {1, 0, 180}, {180, 180, 0}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.acrossSites(c.layout)
				if c.majority > 1 {
					defer w.writers(w.nodes["n1"], 2, 100).stop()
				}
				for i, row := range c.layout {
					least := time.Duration(row[0]+c.majority) * time.Millisecond
					var took []time.Duration
					for range 5 {
						began := time.Now()
						w.write(nth(i), "set x", 5*time.Second)
						took = append(took, time.Since(began))
					}
					if slices.Sort(took); took[2] > least*115/100 {
						t.Errorf("writes through %s took %v; the minimum is %s", nth(i), took, least)
					}
				}
			})
		})
	}
}

// TestWritersDoNotWaitForEachOther: with one message at a time, 32 callers would get at most 200 writes a second.
func TestWritersDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.acrossSites(threeSites)
		var delay atomic.Int64
		w.stop("n2")
		w.nodes["n2"].storage.Logs = slowLogs{w.nodes["n2"].storage.Logs, &delay}
		w.start("n2")
		time.Sleep(5 * time.Second)
		ws := w.writers(w.nodes["n1"], 32, 500)
		defer ws.stop()
		for _, c := range []struct {
			disk time.Duration // one write of the nearest follower
			rate int
		}{{0, 380}, {4 * time.Millisecond, 300}, {10 * time.Millisecond, 230}} {
			delay.Store(int64(c.disk))
			time.Sleep(time.Second)
			if rate := ws.rate(2 * time.Second); rate < c.rate {
				t.Errorf("%d writes a second with a disk that takes %s, want %d", rate, c.disk, c.rate)
			}
		}
	})
}

// TestBulkWritesLeaveEverySiteServing: restrictions stay quick, and the writers get most of what the thinnest link carries.
func TestBulkWritesLeaveEverySiteServing(t *testing.T) {
	t.Parallel()
	const thin = 2_000_000
	metro := clustertest.RoundTrips{{0, 20, 400}, {20, 0, 400}, {400, 400, 0}}
	for name, c := range map[string]struct {
		layout              clustertest.RoundTrips
		limited             []string
		callers, size, rate int
	}{
		"many small entries": {threeSites, nil, 120, 500, 1300},
		"thin links":         {threeSites, []string{"n2", "n3"}, 48, 8000, 25},
		"one thin link":      {metro, []string{"n3"}, 48, 8000, 25},
		"many callers":       {threeSites, []string{"n3"}, 200, 8000, 25},
		"large entries":      {threeSites, []string{"n3"}, 1, 128 << 10, 1},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && c.limited == nil {
				t.Skip("slow")
			}
			inWorld(t, func(t *testing.T, w *world) {
				w.acrossSites(c.layout)
				for _, to := range c.limited {
					w.net.Limit("n1", to, thin)
				}
				defer w.wantServingUntilStopped("n1", "n2", "n3")()
				ws, began := w.writers(w.nodes["n1"], c.callers, c.size), time.Now()
				defer ws.stop()
				light := w.writers(w.nodes["n1"], 1, 500)
				defer light.stop()
				for time.Since(began) < 12*time.Second {
					time.Sleep(time.Second)
					w.restrict(3*time.Second, "n1")
				}
				rate, slowest := int(float64(ws.written.Load())/time.Since(began).Seconds()), time.Duration(light.slowest.Load())
				if rate < c.rate || slowest > 3*time.Second { // the throttle's 2.5 s, and the commit
					t.Errorf("%d bulk writes a second, want %d; another caller's slowest write took %s", rate, c.rate, slowest)
				}
			})
		})
	}
}

// TestAnAbsentFollowerThrottlesNobody, and writes go on while it catches up over a thin link.
func TestAnAbsentFollowerThrottlesNobody(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.acrossSites(threeSites)
		leader := w.nodes["n1"]
		w.net.Limit("n1", "n3", 2_000_000)
		ws := w.writers(leader, 8, 8000)
		defer ws.stop()
		if rate := ws.rate(3 * time.Second); rate > 50 {
			t.Errorf("%d writes a second do not fit the link", rate)
		}
		w.net.Isolate("n3", "n1", "n2")
		time.Sleep(2 * time.Second)
		if rate := ws.rate(5 * time.Second); rate < 90 {
			t.Errorf("%d writes a second without n3; the limit is 100", rate)
		}
		w.net.Heal()
		w.within(time.Minute, "n3 has caught up", func() bool { return w.nodes["n3"].reg.applied()+30 > leader.reg.applied() })
		if slowest := time.Duration(ws.slowest.Load()); slowest > 2*time.Second {
			t.Errorf("a write took %s", slowest)
		}
	})
}

// TestASmallWriteWaitsOnlySoLong, even if the follower then falls behind.
func TestASmallWriteWaitsOnlySoLong(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.acrossSites(threeSites)
		leader := w.nodes["n1"]
		w.net.Limit("n1", "n3", 2_000_000)
		ws := w.writers(leader, 600, 2000)
		defer ws.stop()
		time.Sleep(6 * time.Second)
		if slowest := time.Duration(ws.slowest.Load()); slowest < 2*time.Second || slowest > 3*time.Second {
			t.Errorf("the slowest write took %s", slowest)
		}
	})
}

// TestADrainedFollowerThrottlesNobody: it has no lease to lose.
func TestADrainedFollowerThrottlesNobody(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.acrossSites(threeSites)
		w.propose(w.nodes["n1"], "drain n3")
		w.net.Limit("n1", "n3", 2_000_000)
		time.Sleep(time.Second)
		ws := w.writers(w.nodes["n1"], 8, 8000)
		defer ws.stop()
		if rate := ws.rate(3 * time.Second); rate < 90 {
			t.Errorf("%d writes a second; the limit is 100", rate)
		}
	})
}

// TestLargeEntriesCrossAThinLink: as one message, the entries that a follower has missed would never arrive within raft's time limit.
func TestLargeEntriesCrossAThinLink(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		leader := w.form(3)
		w.kill("n3")
		var last uint64
		for range 20 {
			last = w.propose(leader, "set "+strings.Repeat("x", 128<<10))
		}
		w.net.Limit("n1", "n3", 2_000_000)
		back := w.start("n3")
		w.within(20*time.Second, "n3 has caught up", func() bool { return back.reg.applied() >= last })
	})
}

// TestAPipelineCommitsOnlyWhatArrived: under load, connections break, followers restart and leaders change. Each acknowledged write must be
// in a majority of the logs at that moment, and in every log at the end.
func TestAPipelineCommitsOnlyWhatArrived(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.acrossSites(threeSites)
		var logs []raft.LogStore
		for _, p := range w.nodes {
			logs = append(logs, p.storage.Logs)
		}
		copies := func(index uint64, command string) (n int) {
			for _, log := range logs {
				if l := new(raft.Log); log.GetLog(index, l) == nil && strings.Contains(string(l.Data), command) {
					n++
				}
			}
			return n
		}
		var acknowledged sync.Map
		for round, fault := range []func(leader *process){
			func(l *process) { w.net.Reset(string(l.id), string(w.follower().id)) },
			func(*process) { id := w.follower().id; w.kill(id); w.start(id) },
			func(l *process) { w.net.Isolate(string(l.id), w.others(l.id)...) },
			func(l *process) { _ = l.StepDown(t.Context()) }, // it may fail, which is a fault too
			func(l *process) { w.net.SetPacketLoss(string(l.id), string(w.follower().id), 0.1, 1) },
		} {
			leader := w.leader()
			ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
			var writing sync.WaitGroup
			for caller := range 6 {
				time.Sleep(13 * time.Millisecond)
				writing.Go(func() {
					for i := 0; ; i++ {
						command := fmt.Sprintf("set %d-%d-%d.", round, caller, i)
						index, _, err := leader.Propose(ctx, []byte(command))
						if err != nil {
							return
						}
						if acknowledged.Store(command, index); copies(index, command) < 2 {
							t.Errorf("%q was acknowledged without a majority", command)
						}
					}
				})
			}
			time.Sleep(time.Second)
			fault(leader)
			writing.Wait()
			cancel()
			time.Sleep(5 * time.Second)
			w.net.Heal()
			time.Sleep(10 * time.Second)
			w.allGoOn()
		}
		for command, index := range acknowledged.Range {
			if copies(index.(uint64), command.(string)) != len(logs) {
				t.Errorf("%q was acknowledged at %d, and is not in every log", command, index)
			}
		}
	})
}
