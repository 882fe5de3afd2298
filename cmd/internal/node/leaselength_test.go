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
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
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
		w.recoveryOutwaits(fsm.LongLease)
	})
}

func TestARecoveryWaitsForTheLeaseOfLowKeys(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		key := vault.NewKey{Name: "cheap", Class: fsm.ClassLow, Algorithm: hsm.Ed25519}
		_, _, err := w.unsealed(3).vault.Keys.Create(w.ctx(), w.admin, request(), key)
		w.must(err)
		w.within(5*time.Second, "the survivor has the key", func() bool { return w.signs(w.node("n3"), "cheap") })
		w.recoveryOutwaits(availableTime)
	})
}

// recoveryOutwaits kills all nodes, and checks that a recovery on n3 waits until a lease of this length has expired.
func (w *world) recoveryOutwaits(length time.Duration) {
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
		files = append(files, filepath.Join(w.t.TempDir(), fmt.Sprint(i)))
		w.must(os.WriteFile(files[i], text, 0o600))
	}
	ctx, cancel := context.WithTimeout(w.ctx(), lease.Default().W(length)-time.Millisecond)
	defer cancel()
	if _, err := s.Recover(ctx, files, func(recovery.Event) {}); !errors.Is(err, context.DeadlineExceeded) {
		w.t.Errorf("before a lease of %s must have expired: %v", length, err)
	}
}

func TestANodeHasTheClockThatDoesNotSleep(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		cfg, err := w.form(1).clusterConfig()
		w.must(err)
		if cfg.BootClock == nil {
			t.Fatal("the node has no boot clock")
		}
		before, now, after := lease.BootTime().Now(), cfg.BootClock.Now(), lease.BootTime().Now()
		if now < before || now > after {
			t.Errorf("the node reads %s while CLOCK_BOOTTIME goes from %s to %s", now, before, after)
		}
	})
}
