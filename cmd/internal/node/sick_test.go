package node

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// sickPart is one way in which a part of a node can be sick.
type sickPart struct {
	name, alert string
	handover    time.Duration // within which a leader gives way; 0: it may lead on
	// begin makes the part of a node sick, and returns the cure. peer is the other end of a link.
	begin func(w *world, r *rand.Rand, id, peer fsm.NodeID) (cure func())
}

func fsyncsBetween(least, most time.Duration) func(*world, *rand.Rand, fsm.NodeID, fsm.NodeID) func() {
	return func(w *world, r *rand.Rand, id, _ fsm.NodeID) func() {
		w.slowDisk(id, least+time.Duration(r.Int64N(int64(most-least))))
		return func() {
			w.slowDisk(id, 0)
			time.Sleep(3 * most) // the write that is under way
		}
	}
}

var sickParts = []sickPart{
	{"slow disk", alert.DiskSlow, time.Minute, fsyncsBetween(150*time.Millisecond, 500*time.Millisecond)},
	{"stalled disk", alert.DiskSlow, time.Minute, fsyncsBetween(time.Second, 4*time.Second)},
	{"hung disk", alert.DiskSlow, time.Minute, fsyncsBetween(61*time.Second, 65*time.Second)},
	{"lost device", alert.HSMFailing, 30 * time.Second, func(w *world, _ *rand.Rand, id, _ fsm.NodeID) func() {
		w.hang(id)
		return func() { w.module(id).hung.Store(false) }
	}},
	{"hung device", alert.HSMFailing, 30 * time.Second, func(w *world, _ *rand.Rand, id, _ fsm.NodeID) func() {
		w.module(id).mute.Store(true)
		return func() { close(w.module(id).returned) }
	}},
	{"device that comes and goes", alert.HSMFailing, time.Minute, func(w *world, r *rand.Rand, id, _ fsm.NodeID) func() {
		away, back := time.Duration(3+r.IntN(5))*time.Second, time.Duration(3+r.IntN(10))*time.Second
		cured := make(chan struct{})
		go func() {
			for {
				w.hang(id)
				time.Sleep(away)
				w.module(id).hung.Store(false)
				select {
				case <-cured:
					return
				case <-time.After(back):
				}
			}
		}()
		return func() { cured <- struct{}{} }
	}},
	{"link that drops large packets", "link-relayed", 0, func(w *world, _ *rand.Rand, id, peer fsm.NodeID) func() {
		w.net.DropPacketsOver(string(id), string(peer), 1400)
		w.net.DropPacketsOver(string(peer), string(id), 1400)
		return w.heal
	}},
	{"port that accepts no connection", "link-impaired", time.Minute, func(w *world, _ *rand.Rand, id, _ fsm.NodeID) func() {
		for _, from := range w.ids() {
			w.net.DropDials(string(from), string(id))
		}
		return w.heal
	}},
}

// TestOneSickPartStopsNoHealthyNode makes each part sick on the leader and on a follower. The seed chooses when, how
// badly, and whether the sick node is the preferred leader. All times are those of the bubble's clock.
func TestOneSickPartStopsNoHealthyNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, part := range sickParts {
		for _, role := range []string{"leader", "follower"} {
			t.Run(part.name+"/"+role, func(t *testing.T) {
				t.Parallel()
				r := seed.Rand(t)
				inWorld(t, func(w *world) { w.outlast(part, role == "leader", r) })
			})
		}
	}
}

func (w *world) outlast(part sickPart, leads bool, r *rand.Rand) {
	preferred := r.IntN(2) == 0
	w.peers, w.tune = true, func(c *cluster.Config) { c.PreferLeader = preferred && c.ID == "n1" }
	w.withModules(3)
	w.create(w.leader(), "stolen", hsm.Ed25519)
	time.Sleep(10*time.Second + time.Duration(r.IntN(5000))*time.Millisecond)
	leader := w.leader().id
	sick := leader
	if !leads {
		sick = w.followers()[r.IntN(2)].id
	}
	healthy := slices.DeleteFunc(w.ids(), func(id fsm.NodeID) bool { return id == sick })
	r.Shuffle(2, func(i, j int) { healthy[i], healthy[j] = healthy[j], healthy[i] })
	named := func(all []alert.Alert) bool {
		return slices.ContainsFunc(all, func(a alert.Alert) bool {
			return a.Name == part.alert && strings.Contains(a.What, string(sick))
		})
	}

	func() {
		defer part.begin(w, r, sick, healthy[0])()
		began, changes, served := time.Now(), 0, time.Now()
		for ; time.Since(began) < 2*time.Minute; time.Sleep(time.Second) {
			if w.signs(w.node(healthy[0]), "k") && w.signs(w.node(healthy[1]), "k") {
				served = time.Now()
			}
			if id, known := w.node(healthy[1]).cluster.Leader(); known && fsm.NodeID(id) != leader {
				leader, changes = fsm.NodeID(id), changes+1
			}
			switch since := time.Since(began); {
			case time.Since(served) > 15*time.Second:
				w.t.Fatalf("after %s, a healthy node has not signed for 15 s", since)
			case part.handover > 0 && since >= part.handover && leader == sick:
				w.t.Fatalf("after %s, the sick %s leads", since, sick)
			case changes > 1:
				w.t.Fatalf("after %s, the leadership has moved twice", since)
			case since >= time.Minute && !named(w.node(healthy[0]).alerts.Raised()):
				w.t.Fatalf("after %s, no alert names %s: %v", since, sick, w.node(healthy[0]).alerts.Raised())
			}
		}
		if shown := w.status(w.node(healthy[1])).Alerts; !named(shown) {
			w.t.Errorf("the status does not name %s: %v", sick, shown)
		}
		ctx, cancel := context.WithTimeout(w.ctx(), 15*time.Second)
		defer cancel()
		_, err := w.change(ctx, w.node(healthy[0]), request(), "stolen", fsm.ActionSuspend)
		w.must(err)
		restarted := healthy[slices.IndexFunc(healthy, func(id fsm.NodeID) bool { return id != leader })]
		w.stop(restarted)
		w.start(restarted)
		w.within(time.Minute, "a restarted node signs", func() bool {
			time.Sleep(time.Second)
			return w.signs(w.node(restarted), "k")
		})
	}()

	w.within(6*time.Minute, "the alert clears, and all nodes sign", func() bool {
		time.Sleep(time.Second)
		return !slices.ContainsFunc(w.live(), func(p *process) bool { return named(p.alerts.Raised()) || !w.signs(p, "k") })
	})
}

// TestAnUnknownFsyncHasNoMetric uses that a healthy disk takes no virtual time, so its node reports none, like release 0.4.
func TestAnUnknownFsyncHasNoMetric(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		n1 := w.unsealed(1)
		exported := func() (found bool) {
			scrape := make(chan prometheus.Metric, 16)
			n1.fitnessGauges(scrape)
			close(scrape)
			for m := range scrape {
				found = found || strings.Contains(m.Desc().String(), "conclave_member_fsync_seconds")
			}
			return found
		}
		if exported() {
			t.Error("an unknown time is exported")
		}
		w.slowDisk("n1", time.Millisecond)
		w.within(time.Minute, "the measured time is exported", exported)
		w.slowDisk("n1", 0)
		time.Sleep(time.Second) // of the bubble's clock: the last slow write ends
	})
}
