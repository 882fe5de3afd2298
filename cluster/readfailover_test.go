package cluster_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
)

// A follower's last renewal with a silent leader ends after the election. Its failure says nothing about the
// connection to the new leader, which reads are already using.
func TestAMissedRenewalDoesNotDisturbReadsFromTheNextLeader(t *testing.T) {
	t.Parallel()
	const latency = 2 * time.Millisecond
	for round := range 20 { // raft decides at random how many renewals fit before the election
		inWorld(t, func(t *testing.T, w *world) {
			w.tune = func(cfg *cluster.Config) { cfg.Timers = cluster.LAN() }
			old := w.form(3)
			w.net.SetLatency(latency)
			w.net.Isolate(string(old.id), w.others(old.id)...)
			var reader *process
			w.within(time.Minute, "a follower knows the next leader", func() bool {
				reader = w.follower(old.id)
				next, known := reader.Leader()
				return known && next != old.id
			})
			read := func() time.Duration {
				began := time.Now()
				if _, err := reader.ReadIndex(t.Context()); err != nil {
					t.Fatalf("election %d: %v", round, err)
				}
				return time.Since(began)
			}
			read() // opens the connections
			for end := time.Now().Add(cluster.LAN().Heartbeat); time.Now().Before(end); {
				if took := read(); took > 4*latency {
					t.Fatalf("election %d: a read took %s, which is more than two round trips", round, took)
				}
			}
		})
	}
}

func TestAReadOutlastsItsConnection(t *testing.T) {
	t.Parallel()
	const latency = 2 * time.Millisecond
	inWorld(t, func(t *testing.T, w *world) {
		leader := w.form(3)
		w.net.SetLatency(latency)
		written := w.propose(leader, "set before")
		time.AfterFunc(latency/2, func() { w.net.Reset("n1", "n2") })
		if index, err := w.nodes["n2"].ReadIndex(t.Context()); err != nil || index < written {
			t.Errorf("read index %d, %v; want at least %d", index, err, written)
		}
	})
}
