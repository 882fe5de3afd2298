package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
)

func TestTheLogNamesTheLengthsThatAreGranted(t *testing.T) {
	t.Parallel()
	if leases := lease.Default(); leases.Of(lease.Short) != fsm.ShortLease || leases.Of(lease.Long) != fsm.LongLease {
		t.Errorf("leases are %+v, and the log names %s and %s", leases, fsm.ShortLease, fsm.LongLease)
	}
}

func TestTheLeaseFollowsTheDistance(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.form(3)
		w.net.LayOut(clustertest.ThreeSites(), []string{"n1"}, []string{"n2"}, []string{"n3"})
		w.within(time.Minute, "a long lease in the farthest site", func() bool {
			return w.node("n3").cluster.Leases.Current().Remaining() > 2*fsm.ShortLease
		})
		w.net.LayOut(clustertest.RoundTrips{{0}}, []string{"n1", "n2", "n3"})
		w.within(time.Minute, "no long lease is left", func() bool {
			length, _ := first.replica.State().LeaseLength()
			return length == fsm.LeaseLength{}
		})
	})
}

// The survivor has the short lease in its settings and in its state, and the others may have lengthened it without its knowledge.
func TestARecoveryWaitsForTheLongLease(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		for _, id := range w.ids() {
			w.kill(id)
		}
		s := w.survivor("n3")
		defer w.leaves(s)
		request, err := s.Request("n1 and n2 are lost", false)
		w.must(err)
		var files []string
		for i, a := range w.answers(request) {
			text, err := a.Encode()
			w.must(err)
			files = append(files, filepath.Join(t.TempDir(), fmt.Sprint(i)))
			w.must(os.WriteFile(files[i], text, 0o600))
		}
		ctx, cancel := context.WithTimeout(w.ctx(), lease.Default().W(fsm.LongLease)-time.Millisecond)
		defer cancel()
		if _, err := s.Recover(ctx, files, func(recovery.Event) {}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("before a long lease must have expired: %v", err)
		}
	})
}
