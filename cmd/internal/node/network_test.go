package node

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
)

// unsetNetwork starts nodes without the setting network. alter may change more.
func (w *world) unsetNetwork(alter func(*process, *vault.Config)) {
	w.tune = func(c *cluster.Config) { c.Timers = cluster.Timers{} }
	w.alter = func(p *process, c *vault.Config) {
		if p.cfg.Network = ""; alter != nil {
			alter(p, c)
		}
	}
}

// spread moves n1, n2 and n3 to three sites, and waits until they have measured that.
func (w *world) spread(table clustertest.RoundTrips) {
	w.t.Helper()
	w.net.LayOut(table, []string{"n1"}, []string{"n2"}, []string{"n3"})
	time.Sleep(2*time.Minute + 30*time.Second) // of the bubble's clock; until then the lowest sample is from before
	w.serving(3)
}

func TestStatusShowsTheNetwork(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsetNetwork(nil)
		w.places = map[fsm.NodeID]string{"n1": "eu", "n2": "us", "n3": "us"}
		first := w.unsealed(3)
		shows := func(what string, meets func(*vaultpb.StatusReply) bool) {
			t.Helper()
			w.awaitStatus(what, func(s *vaultpb.StatusReply, _ []*vaultpb.Alert) bool { return meets(s) })
		}
		shows("one site", func(s *vaultpb.StatusReply) bool {
			return advice.RoundTrips(s) == "up to 2ms" && advice.Routes(s) == nil && advice.LeaseLength(s) == "3s" &&
				advice.RevocationWait(s) == "3.7s for a lost node or site, after any election"
		})
		w.plan(first, vault.NewKey{Name: "cache", Class: "low"})
		w.spread(clustertest.RoundTrips{{0, 78, 178}, {78, 0, 238}, {178, 238, 0}})
		routes := []advice.Route{{From: "eu", To: "us", RoundTrip: "180ms"}, {From: "us", To: "us", RoundTrip: "240ms"}}
		shows("three sites", func(s *vaultpb.StatusReply) bool {
			return slices.Equal(advice.Routes(s), routes) && advice.LeaseLength(s) == "10s" && len(advice.NetworkWarnings(s)) == 1 &&
				advice.RevocationWait(s) == "12.2s (class low: 73.3s) for a lost node or site, after any election"
		})
		w.awaitAlert(first, "datacenter-mislabelled")
		w.cut("n1", "n3")
		shows("a cut link", func(s *vaultpb.StatusReply) bool { return advice.CutLinks(s) == "n1 to n3 (via n2), n3 to n1 (via n2)" })
		w.awaitAlert(first, "link-relayed")
		w.heal()
	})
}

// TestTheVaultWorksAtTheLongestRoundTrips: they are 400 ms, and 800 ms between n1 and n3.
func TestTheVaultWorksAtTheLongestRoundTrips(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsetNetwork(nil)
		w.withPeers(3)
		w.spread(clustertest.RoundTrips{{0, 398, 398}, {398, 0, 398}, {398, 398, 0}})
		w.cut("n1", "n3")
		w.cut("n3", "n1")
		time.Sleep(10 * time.Second)
		for _, n := range w.status(w.node("n1")).Nodes {
			if n.Error != "" {
				t.Errorf("the status of %s: %s", n.ID, n.Error)
			}
		}
		w.must(w.leader().vault.Control.Clock.Fit(w.ctx()))

		_, err := w.node("n1").vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{})
		w.must(err)
		for _, h := range w.holders()[:threshold] {
			_, err := custodian.Unseal(w.ctx(), w.asCustodian(h), []*custodian.Holder{h}, custodian.Options{}, func(text string) { t.Log(text) })
			w.must(err)
		}
		w.within(10*time.Second, "all are unsealed, and keep each other's restart keys", func() bool {
			return !slices.ContainsFunc(w.live(), func(p *process) bool { return len(p.vault.Seal.Keeps()) != 2 })
		})

		w.stop("n3")
		w.start("n3")
		w.within(time.Minute, "n3 signs without custodians", func() bool { return w.node("n3").vault.Seal.Ready() == nil })
		w.create(w.node("n3"), "far", hsm.Ed25519)
		w.heal()
	})
}

// TestADistantClockDecides: the leader hears n2 long before n3. If n2 is behind, n3 must still count.
func TestADistantClockDecides(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		var behind atomic.Int64
		w.unsetNetwork(func(p *process, c *vault.Config) {
			if p.id == "n2" {
				c.Now = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
			}
		})
		w.unsealed(3)
		w.spread(clustertest.RoundTrips{{0, 20, 200}, {20, 0, 200}, {200, 200, 0}})
		behind.Store(int64(time.Minute))
		w.never(15*time.Second, "n1 doubts its own clock", func() bool { return w.node("n1").vault.Control.Clock.Alarm() != "" })
		if w.node("n2").vault.Control.Clock.Alarm() == "" {
			t.Error("n2 does not notice that its clock is wrong")
		}
	})
}

func TestAnAlertNamesAHalfWorkingLinkWithinAMinute(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, callers := range map[string][]string{"link-relayed": {"n1"}, "link-impaired": {"n1", "n2"}} {
		inWorld(t, func(w *world) {
			first := w.unsealed(3)
			w.status(first)
			for _, from := range callers {
				w.net.DropDials(from, "n3")
			}
			began := time.Now()
			if w.awaitAlert(first, name); time.Since(began) > time.Minute {
				w.t.Errorf("%s came after %s", name, time.Since(began))
			}
			w.heal()
		})
	}
}
