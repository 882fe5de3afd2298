package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/internal/seed"
)

var threeSites, farthest = clustertest.ThreeSites(), apart(400)

// apart is three sites with one round trip between all, in milliseconds.
func apart(ms int) clustertest.RoundTrips {
	return clustertest.RoundTrips{{0, ms, ms}, {ms, 0, ms}, {ms, ms, 0}}
}

func nth(i int) cluster.NodeID { return cluster.NodeID(fmt.Sprint("n", i+1)) }

// spread puts each node in a site of its own.
func (w *world) spread(layout clustertest.RoundTrips) {
	var sites [][]string
	for i := range layout {
		sites = append(sites, []string{string(nth(i))})
	}
	w.net.LayOut(layout, sites...)
}

// recordsLength has the register hold the length of leases, as feature level 3 does.
func (w *world) recordsLength() {
	w.tune = func(c *cluster.Config) {
		reg := c.FSM.(*register)
		c.LeaseLength = func() (lease.Length, uint64) { s := reg.state.Load(); return s.Length, s.LengthSince }
		c.ChangeLease = func(ctx context.Context, change cluster.LeaseChange) error {
			_, _, err := reg.node.Propose(ctx, fmt.Appendf(nil, "length %d", change.To))
			return err
		}
	}
}

// acrossSites forms a cluster without a setting, and waits until it has fitted itself to a layout.
func (w *world) acrossSites(layout clustertest.RoundTrips) {
	w.t.Helper()
	w.recordsLength()
	w.form(len(layout))
	w.spread(layout)
	w.within(time.Minute, "all hold long leases, and n1 leads", func() bool {
		for _, p := range w.nodes {
			if p.Leases.Current().Remaining() < 5*time.Second || !p.UsesWANTimers() {
				return false
			}
			if p.IsLeader() && p.id != "n1" {
				_ = p.StepDown(w.t.Context()) // tried again
			}
		}
		return w.nodes["n1"].IsLeader()
	})
	time.Sleep(15 * time.Second)
}

// wantServingUntilStopped fails the test if one of the nodes is without a lease at any moment before the returned function is called.
func (w *world) wantServingUntilStopped(ids ...cluster.NodeID) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var watching sync.WaitGroup
	for _, id := range ids {
		p := w.nodes[id]
		watching.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				if !p.Leases.Current().Valid() {
					w.t.Errorf("%s has no lease at %s", id, time.Now().Format(time.TimeOnly))
					return
				}
			}
		})
	}
	return func() { cancel(); watching.Wait() }
}

// write commits a command through a node, with the retries that a vault makes, and returns its index.
func (w *world) write(id cluster.NodeID, command string, within time.Duration) (index uint64) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), within)
	defer cancel()
	for p := w.nodes[id]; ; time.Sleep(100 * time.Millisecond) {
		reply, err := p.CallLeader(ctx, "propose", []byte(command))
		if err == nil {
			_, _ = fmt.Sscan(string(reply), &index) // the test's own handler wrote it
			err = p.WaitApplied(ctx, index)
		}
		if err == nil {
			return index
		}
		if ctx.Err() != nil {
			w.t.Fatalf("%q through %s, within %s: %v", command, id, within, err)
		}
	}
}

// restrict returns when a restriction is acknowledged by the leader among some nodes.
func (w *world) restrict(within time.Duration, among ...cluster.NodeID) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), within)
	defer cancel()
	index := w.write(among[0], "forbid it", within)
	if _, err := w.leader(among...).Leases.AwaitRestriction(ctx, index); err != nil {
		w.t.Fatalf("the restriction, within %s: %v", within, err)
	}
}

func (w *world) via(from, to cluster.NodeID) cluster.NodeID {
	links := w.nodes[from].Links()
	return links[slices.IndexFunc(links, func(l cluster.Link) bool { return l.To == to })].Via
}

func TestTheLeaseFollowsTheRoundTrips(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.recordsLength()
		first := w.form(3)
		w.never(30*time.Second, "long timers in one site", first.UsesWANTimers)
		w.spread(threeSites)
		w.within(30*time.Second, "a long lease", func() bool { return first.Leases.Current().Remaining() > 5*time.Second })
		if length, wait := first.Leases.Length(); length != 10*time.Second || wait.Round(time.Second) != 12*time.Second {
			t.Errorf("the lease lasts %s, and a restriction waits %s", length, wait)
		}
		time.Sleep(10 * time.Second)
		for i, l := range w.nodes["n3"].Links() {
			if l.RoundTrip != 2*threeSites.OneWay(2, i) || !l.Steady || l.Silent || l.Via != "" {
				t.Errorf("n3 has %+v", l)
			}
		}
		w.spread(apart(0))
		w.within(time.Minute, "only short leases", func() bool {
			if _, wait := first.Leases.Length(); wait > 4*time.Second {
				return false
			}
			for _, p := range w.nodes {
				if left := p.Leases.Current().Remaining(); left > 3*time.Second || p.UsesWANTimers() {
					t.Errorf("the state rules out long leases, and %s has %s left, or the long timers", p.id, left)
				}
			}
			return true
		})
	})
}

// All nodes restart with the short timers, which elect nobody at this distance.
func TestTimersFitWithoutALeader(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(_ *testing.T, w *world) {
		w.form(3)
		for i := range 3 {
			w.kill(nth(i))
		}
		w.spread(farthest)
		w.start("n2")
		w.start("n3")
		w.write("n2", "set again", 30*time.Second)
		term := w.nodes["n2"].Term()
		w.never(time.Minute, "another election", func() bool { return w.nodes["n2"].Term() != term })
	})
}

func TestTheLeadersSiteIsLost(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		layout clustertest.RoundTrips
		lost   int // n1 and the next
	}{"three sites": {threeSites, 1}, "400 ms": {farthest, 1}, "two of five sites": {clustertest.FiveSites(), 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(t *testing.T, w *world) {
				w.acrossSites(c.layout)
				var left []cluster.NodeID
				for i := c.lost; i < len(c.layout); i++ {
					left = append(left, nth(i))
				}
				defer w.wantServingUntilStopped(left...)()
				for i := range c.lost {
					w.net.Isolate(string(nth(i)), w.others(nth(i))...)
				}
				lost, term := time.Now(), w.nodes["n1"].Term()
				w.write(left[len(left)-1], "set survivors", 5*time.Second)
				if now := w.nodes[left[0]].Term(); now != term+1 {
					t.Errorf("the term went from %d to %d", term, now)
				}
				w.restrict(20*time.Second-time.Since(lost), left...)
				if w.nodes["n1"].Leases.Current().Valid() {
					t.Error("the restriction is acknowledged, and the lost leader still has a lease")
				}
			})
		})
	}
}

func TestACutLinkIsRelayed(t *testing.T) {
	t.Parallel()
	for name, cuts := range map[string][][2]string{
		"both ways": {{"n1", "n3"}, {"n3", "n1"}}, "to the leader": {{"n3", "n1"}}, "from the leader": {{"n1", "n3"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(t *testing.T, w *world) {
				w.acrossSites(threeSites)
				defer w.wantServingUntilStopped("n1", "n2", "n3")()
				term := w.nodes["n1"].Term()
				for _, cut := range cuts {
					w.net.Cut(cut[0], cut[1])
				}
				w.write("n3", "set relayed", 5*time.Second)
				time.Sleep(30 * time.Second)
				w.restrict(2*time.Second, "n3", "n1")
				if w.via("n3", "n1") != "n2" || w.via("n1", "n3") != "n2" || w.via("n1", "n2") != "" {
					t.Errorf("n1 has %+v, and n3 has %+v", w.nodes["n1"].Links(), w.nodes["n3"].Links())
				}
				w.net.Heal()
				w.within(30*time.Second, "direct again", func() bool { return w.via("n3", "n1") == "" && w.via("n1", "n3") == "" })
				w.write("n3", "set direct", 2*time.Second)
				if now := w.nodes["n1"].Term(); now != term {
					t.Errorf("the term went from %d to %d", term, now)
				}
			})
		})
	}
}

func TestALostRelayIsNotShown(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(_ *testing.T, w *world) {
		w.acrossSites(threeSites)
		w.net.Isolate("n3", "n1")
		w.within(5*time.Second, "n2 relays", func() bool { return w.via("n3", "n1") == "n2" })
		w.net.Isolate("n3", "n2")
		w.within(5*time.Second, "nobody relays", func() bool { return w.via("n3", "n1") == "" })
	})
}

func TestShortFaultsCostNoLeaseAndNoElection(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.acrossSites(threeSites)
		defer w.wantServingUntilStopped("n1", "n2", "n3")()
		term := w.nodes["n1"].Term()
		for range 3 {
			w.spread(apart(1500))
			time.Sleep(3 * time.Second)
			w.spread(threeSites)
			time.Sleep(5 * time.Second)
			w.net.Isolate("n3", "n1", "n2")
			time.Sleep(2 * time.Second)
			w.net.Heal()
			time.Sleep(5 * time.Second)
		}
		if now := w.nodes["n1"].Term(); now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}
	})
}

func TestLostPacketsCostNoLease(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		w.acrossSites(threeSites)
		defer w.wantServingUntilStopped("n1", "n2", "n3")()
		by := seed.Rand(t)
		for from := range 3 {
			for _, to := range w.others(nth(from)) {
				w.net.SetPacketLoss(string(nth(from)), to, 0.1, by.Uint64())
			}
		}
		time.Sleep(2 * time.Minute)
	})
}

// The first leader is cut off, and the others acknowledge a restriction. The state holds no length, as below feature level 3.
func TestUnequalSettingsWithoutARecordedLength(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	wan, lan := cluster.WAN(), cluster.LAN()
	for name, c := range map[string]struct {
		first, later [3]cluster.Timers
		within       time.Duration // until the acknowledgement
	}{
		"only the leader has wan":       {first: [3]cluster.Timers{wan}, within: 20 * time.Second},
		"all have wan":                  {first: [3]cluster.Timers{wan, wan, wan}, within: 20 * time.Second},
		"the others restart with lan":   {[3]cluster.Timers{wan, wan, wan}, [3]cluster.Timers{1: lan, 2: lan}, 20 * time.Second},
		"one site keeps its short wait": {within: 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(t *testing.T, w *world) {
				settings := c.first
				w.tune = func(cfg *cluster.Config) {
					cfg.Timers = settings[cfg.ID[1]-'1']
					cfg.LeaseLength = func() (lease.Length, uint64) { return lease.Unrecorded, 0 }
				}
				first := w.form(3)
				time.Sleep(30 * time.Second)
				if left := first.Leases.Current().Remaining(); left > 3*time.Second {
					t.Errorf("the leader's lease has %s left", left)
				}
				w.net.Isolate("n1", "n2", "n3")
				term := first.Term()
				if settings = c.later; settings[1] == lan {
					for _, id := range []cluster.NodeID{"n2", "n3"} {
						w.stop(id)
						w.start(id)
					}
				}
				w.write("n2", "set elected", 10*time.Second)
				if w.nodes["n2"].Term() != term+1 { // after a split vote, a term between may have had a leader
					c.within = 20 * time.Second
				}
				w.restrict(c.within, "n2", "n3")
				if first.Leases.Current().Valid() {
					t.Error("the restriction is acknowledged, and the former leader still has a lease")
				}
			})
		})
	}
}
