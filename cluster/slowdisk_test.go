package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
)

// fsyncsTake sets the fsyncs of n1, n2 and so on, in milliseconds. The returned function makes the disks healthy again.
func (w *world) fsyncsTake(ms ...int) (restore func()) {
	for i, d := range ms {
		clustertest.SlowDisk(w.nodes[nth(i)].storage, time.Duration(d)*time.Millisecond)
	}
	return func() {
		w.fsyncsTake(make([]int, len(ms))...)
		time.Sleep(5 * time.Duration(slices.Max(ms)) * time.Millisecond) // for the writes that are under way
		for _, p := range w.nodes {                                      // a leader that still measures slow disks may take longer to stop
			w.within(time.Minute, "the disks are known to be fast", func() bool { return !p.IsLeader() || p.CommitTime() == 0 })
		}
	}
}

// servedAfter waits until the nodes hold leases from the leader of a later term, and returns that leader.
func (w *world) servedAfter(term uint64, limit time.Duration, ids ...cluster.NodeID) (leader *process) {
	w.t.Helper()
	w.within(limit, "a new leader, and leases", func() bool {
		leader = nil
		for _, id := range ids {
			p := w.nodes[id]
			if !p.Leases.Current().Valid() {
				return false
			}
			if table := p.Leases.Table(); table != nil && table.Term() > term {
				leader = p
			}
		}
		return leader != nil
	})
	return leader
}

func TestSlowDisksElectALeader(t *testing.T) {
	for i, c := range []struct {
		fsyncs []int
		sites  bool
		sudden bool // the leader goes before any node has measured its disk
		limit  time.Duration
	}{
		{fsyncs: []int{0, 0, 200}, limit: 10 * time.Second},
		{fsyncs: []int{500, 500, 500}, limit: time.Minute},
		{fsyncs: []int{0, 200, 0}, limit: 10 * time.Second},
		{fsyncs: []int{0, 0, 200}, sudden: true, limit: time.Minute},
		{fsyncs: []int{150, 150, 150}, limit: time.Minute},
		{fsyncs: []int{500, 500, 500}, sudden: true, limit: time.Minute},
		{fsyncs: []int{500, 500, 500}, sites: true, limit: 2 * time.Minute},
		{fsyncs: []int{500, 500, 500, 500, 500}, limit: 2 * time.Minute},
		{fsyncs: []int{0, 0, 3000}, limit: 3 * time.Minute},
		{fsyncs: []int{0, 0, 0, 0, 3000}, limit: 10 * time.Second},
	} {
		for _, how := range []string{"stopped", "lost"} {
			t.Run(fmt.Sprintf("%v ms, sites %t, sudden %t, %s", c.fsyncs, c.sites, c.sudden, how), func(t *testing.T) {
				if testing.Short() && i > 1 {
					t.Skip("slow")
				}
				inWorld(t, func(t *testing.T, w *world) {
					if c.sites {
						w.acrossSites(apart(100))
					} else {
						w.form(len(c.fsyncs))
					}
					defer w.fsyncsTake(c.fsyncs...)()
					if !c.sudden {
						time.Sleep(7 * time.Second)
					}
					term, began := w.nodes["n1"].Term(), time.Now()
					if how == "lost" {
						w.net.Isolate("n1", w.others("n1")...)
					}
					w.nodes["n1"].cancel()
					leader := w.servedAfter(term, c.limit, w.othersOf("n1")...)
					t.Logf("served after %s and %d terms", time.Since(began), leader.Term()-term)
					w.propose(leader, "set x")
					if leader.UsesWANTimers() != c.sites || !c.sites && leader.Leases.Current().Remaining() > 3*time.Second {
						t.Error("slow disks have changed the lease, or look like distance")
					}
				})
			})
		}
	}
}

// The voter never answers in time and reports no latency, so only the failures can lengthen the timeout.
func TestFailedElectionsLengthenTheTimeoutForAWhile(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	inWorld(t, func(t *testing.T, w *world) {
		w.form(3)
		w.kill("n2")
		w.kill("n1")
		candidate, voter := w.nodes["n3"], w.puppet("n1")
		for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
			vote, _ := voter.voteRequest()
			vote.Respond(nil, errDisk)
			w.within(time.Second, fmt.Sprint("a timeout of ", seconds*time.Second), func() bool {
				return candidate.ElectionTimeout() == seconds*time.Second
			})
		}
		if candidate.UsesWANTimers() {
			t.Error("failed elections look like distance")
		}
		voter.stop()
		w.net.Crash("n1")
		w.start("n1")
		w.within(10*time.Minute, "the usual timeout", func() bool { return candidate.ElectionTimeout() == cluster.LAN().Election })
	})
}

// An election that begins beside a stalled disk gets a minute, in case the majority needs that disk. Here it does not.
func TestASplitVoteWaitsForNoDiskOfAMinority(t *testing.T) {
	for _, fsyncs := range [][]int{{5000, 0, 0}, {5000, 80, 80}} {
		t.Run(fmt.Sprint(fsyncs, " ms"), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				term := w.form(3).Term()
				defer w.fsyncsTake(fsyncs...)()
				candidates := []*process{w.nodes["n2"], w.nodes["n3"]}
				w.within(15*time.Second, "the longest timeout", func() bool {
					return candidates[0].ElectionTimeout() == time.Minute && candidates[1].ElectionTimeout() == time.Minute
				})
				for _, p := range candidates {
					p.Campaign(t.Context())
				}
				if leader := w.servedAfter(term, 15*time.Second, "n2", "n3"); leader.Term() < term+2 {
					t.Error("the vote was not split")
				}
			})
		})
	}
}

// Otherwise the first election after a long outage would be a slow one.
func TestAMissingMajorityLengthensNoTimeout(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.form(3)
		w.kill("n2")
		w.kill("n1")
		w.never(10*time.Second, "a longer timeout", func() bool {
			return w.nodes["n3"].ElectionTimeout() != cluster.LAN().Election
		})
	})
}

func TestAHandoverWaitsForSlowDisks(t *testing.T) {
	for _, fsyncs := range [][]int{{500, 500, 500}, {3000, 0, 0}} {
		inWorld(t, func(t *testing.T, w *world) {
			leader := w.form(3)
			defer w.fsyncsTake(fsyncs...)()
			time.Sleep(7 * time.Second)
			term, written := leader.Term(), make(chan error, 1)
			go func() {
				_, _, err := leader.Propose(t.Context(), []byte("set x"))
				written <- err
			}()
			time.Sleep(time.Millisecond)
			must(t, leader.StepDown(t.Context()))
			must(t, <-written)
			w.servedAfter(term, time.Minute, "n2", "n3")
		})
	}
}

// A supervisor restarts a node that is not alive, which would seal it.
func TestANodeWithASlowDiskIsAlive(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		leader := w.form(3)
		defer w.fsyncsTake(0, 0, 2000)()
		time.Sleep(15 * time.Second)
		w.propose(leader, "set x")
		time.Sleep(time.Millisecond)
		must(t, alive(t, w.nodes["n3"]))
	})
}

func TestALeaderWithSlowFollowersStopsBeforeSystemdKillsIt(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	inWorld(t, func(t *testing.T, w *world) {
		leader := w.form(3)
		defer w.fsyncsTake(0, 4000, 4000)()
		time.Sleep(20 * time.Second) // of the bubble's clock
		leader.cancel()
		select {
		case <-leader.ended:
		case <-time.After(10 * time.Second): // calls get the other 5 s of the unit's TimeoutStopSec
			t.Error("the leader is still handing over")
		}
	})
}
