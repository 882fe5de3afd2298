package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

var farthest = clustertest.RoundTrips{{0, 400, 400}, {400, 0, 400}, {400, 400, 0}}

// The times are those of the page on running across datacenters, in virtual time.
func TestChangesResumeAfterTheLeadersSiteIsLost(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, layout := range []clustertest.RoundTrips{clustertest.ThreeSites(), farthest} {
		for _, through := range []fsm.NodeID{"n2", "n3"} {
			t.Run(fmt.Sprint(layout[1][2], " ms, through ", through), func(t *testing.T) {
				t.Parallel()
				inWorld(t, func(w *world) {
					first := w.unsealed(3)
					w.create(first, "stolen", hsm.Ed25519)
					w.net.LayOut(layout, []string{"n1"}, []string{"n2"}, []string{"n3"})
					time.Sleep(45 * time.Second)
					w.isolate(w.leader().id)
					lost, p := time.Now(), w.node(through)
					if p.cluster.IsLeader() {
						p = first
					}
					w.create(p, "new", hsm.Ed25519)
					if took := time.Since(lost); took > 5*time.Second {
						t.Errorf("the first key took %s", took)
					}
					suspend := fsm.ChangeKey{Name: "stolen", Action: fsm.ActionSuspend, Reason: "drill"}
					_, _, err := p.vault.Keys.Order(w.ctx(), w.admin, request(), "stolen", suspend)
					if took := time.Since(lost); err != nil || took > 20*time.Second {
						t.Errorf("the first suspension took %s: %v", took, err)
					}
					w.heal()
				})
			})
		}
	}
}

// KMIP accepts connections for as long as this holds.
func TestANodeWithoutAQuorumSaysWhileItServesLowKeys(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		_, _, err := first.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "cache", Algorithm: hsm.Ed25519, Class: "low"})
		w.must(err)
		lost := w.node("n3")
		w.within(10*time.Second, "it has the longer lease", func() bool { return w.signs(lost, "cache") && lost.vault.Crypto.ServesAvailable() })
		w.isolate("n3")
		for _, c := range []struct {
			after  time.Duration
			serves bool
		}{{20 * time.Second, true}, {time.Minute, false}} {
			time.Sleep(c.after)
			says, signs := lost.vault.Crypto.ServesAvailable(), w.signs(lost, "cache")
			if says != c.serves || signs != c.serves || lost.vault.Seal.Ready() == nil {
				t.Errorf("after another %s it says %t, signs: %t, and is ready: %v", c.after, says, signs, lost.vault.Seal.Ready())
			}
		}
		w.heal()
	})
}

// With network: lan at this distance, leaders follow each other without end.
func TestEndlessElectionsRaiseASteadyAlert(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.tune = func(c *cluster.Config) { c.Timers = cluster.LAN() }
		first := w.unsealed(3)
		w.net.LayOut(farthest, []string{"n1"}, []string{"n2"}, []string{"n3"})
		time.Sleep(30 * time.Second)
		w.never(2*time.Minute, "no alert", func() bool {
			return !slices.ContainsFunc(first.alerts.Raised(), func(a alert.Alert) bool { return a.Name == "node-alone" })
		})
		w.net.LayOut(clustertest.RoundTrips{{0}}, []string{"n1", "n2", "n3"})
	})
}

func TestALinkThatReturnsForMomentsDoesNotClearTheAlert(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		alone := w.node("n3").raises("node-alone")
		cleared := func() bool { return !alone() }
		w.isolate("n3")
		w.within(20*time.Second, "the alert", alone)
		for range 5 { // a round takes 12 seconds, so the node's checks fall into every part of it
			w.rejoin("n3")
			w.never(4*time.Second, "it clears while the link is back", cleared)
			w.isolate("n3")
			w.never(8*time.Second, "it clears while the link is down", cleared)
		}
		w.rejoin("n3")
		w.within(30*time.Second, "it clears once the link stays", cleared)
	})
}
