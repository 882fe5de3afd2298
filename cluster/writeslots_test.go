package cluster_test

import (
	"context"
	"errors"
	"testing"
	"time"
)

// admitWrites starts writes until one has to wait, or 1000 are under way. It returns the functions that finish them.
func admitWrites(t *testing.T, leader *process) (finish []func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	for range 1000 {
		done, err := leader.Throttle(ctx, 10)
		if errors.Is(err, context.DeadlineExceeded) {
			break
		}
		must(t, err)
		finish = append(finish, done)
	}
	return finish
}

func TestALeaderLimitsItsConcurrentWrites(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		acrossSites bool
		fsyncMillis int
		want        int
	}{
		"one site":    {want: 64},
		"slow disks":  {fsyncMillis: 128, want: 512},
		"three sites": {acrossSites: true, want: 1000},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				if c.acrossSites {
					w.acrossSites(threeSites)
				} else {
					w.form(3)
				}
				defer w.fsyncsTake(c.fsyncMillis, c.fsyncMillis, c.fsyncMillis)()
				time.Sleep(7 * time.Second) // the nodes measure their disks
				for round := range 2 {
					admitted := admitWrites(t, w.nodes["n1"])
					if len(admitted) != c.want {
						t.Errorf("round %d: %d writes are under way, want %d", round, len(admitted), c.want)
					}
					for _, done := range admitted {
						done()
					}
				}
			})
		})
	}
}

func TestStuckWritesDelayOthersOnlyBriefly(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		leader := w.form(3)
		stuck := admitWrites(t, leader)
		wait := func() time.Duration {
			began := time.Now()
			done, err := leader.Throttle(t.Context(), 8000)
			must(t, err)
			done()
			return time.Since(began)
		}
		if took := wait(); took != 2500*time.Millisecond {
			t.Errorf("without a free slot, a write waited %s", took)
		}
		time.AfterFunc(time.Second, stuck[0])
		if took := wait(); took != time.Second {
			t.Errorf("a slot became free after 1s, and a write waited %s", took)
		}
	})
}
