package cluster_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// The first leader makes its table as the only voter. With two more voters, its own evidence must not be enough.
func TestTheTableFollowsTheVoters(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.form(3)
		time.Sleep(waitTime) // of the bubble's clock
		table := first.Leases.Table()
		w.net.Isolate("n1", "n2", "n3")
		time.Sleep(waitTime)
		// Raft has stepped down by now. A paused leader would still have the table, and renew with itself.
		wantNoGrants(t, table, first.reg.applied(), "n1")
	})
}

// Every history begins alike, so a restarted node vouches for the leader's only once it has the earlier restrictions.
func TestEvidenceNeedsTheRestrictionsOfEarlierTerms(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.form(3)
		index := w.propose(first, "forbid x")
		if err := first.TransferTo(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		next := w.nodes["n2"]
		w.within(time.Minute, "the next table", func() bool { return next.Leases.Table() != nil })
		table := next.Leases.Table()
		w.net.Isolate("n2", "n1", "n3")
		time.Sleep(waitTime) // of the bubble's clock: all evidence is too old
		wantNoGrants(t, table, index-1, "n1", "n3")
	})
}

// wantNoGrants renews for a new process of each node, and again with the echo that makes it evidence.
func wantNoGrants(t *testing.T, table *lease.Table, applied uint64, nodes ...string) {
	t.Helper()
	for _, node := range nodes {
		renewal := lease.Renew{Node: node, Boot: "late", Incarnation: 2, Term: table.Term(), Applied: applied}
		for range 2 {
			grant, err := table.Renew(renewal, func() uint64 { return applied })
			if err != nil || !grant.Zero() {
				t.Fatalf("%s was granted %s: %v", node, grant.Duration, err)
			}
			renewal.Echo = lease.Echo{Term: grant.Term, GrantSeq: grant.GrantSeq}
		}
	}
}
