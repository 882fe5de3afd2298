package node

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
)

// The cluster is idle, so no client's change tells the paused node the time.
func TestAPausedMachineAndARestartDoNotStopTheSchedule(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		const pause = 30 * time.Minute
		var ahead atomic.Int64
		counted, begun := map[fsm.NodeID]*atomic.Int64{"n1": {}, "n2": {}, "n3": {}}, time.Now()
		w.alter = func(p *process, c *vault.Config) {
			c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			c.Elapsed = func() time.Duration { return time.Since(begun) + time.Duration(counted[p.id].Load()) }
		}
		w.unsealed(3)
		time.Sleep(10 * time.Second) // of the bubble's clock, as below
		paused, other := w.followers()[0].id, w.followers()[1].id
		counted[w.leader().id].Store(int64(pause))
		counted[other].Store(int64(pause))
		ahead.Store(int64(pause))
		time.Sleep(20 * time.Second)

		w.kill(other)
		time.Sleep(10 * time.Second)
		w.restart(other)
		time.Sleep(20 * time.Second)
		if err := w.leader().vault.Control.Clock.Fit(w.ctx()); err != nil {
			t.Fatalf("after the pause of %s and the restart of %s: %v", paused, other, err)
		}

		// Each step is within the tolerance, and is stamped. The stamps must not carry the kept time along.
		for range 3 {
			ahead.Add(int64(40 * time.Second))
			time.Sleep(10 * time.Second)
			_, err := w.leader().vault.Control.Propose(w.ctx(), fsm.KeepTime{})
			w.must(err)
			time.Sleep(10 * time.Second)
		}
		if err := w.leader().vault.Control.Clock.Fit(w.ctx()); !errors.Is(err, control.ErrClock) {
			t.Errorf("clocks that were all set ahead by two minutes are believed: %v", err)
		}
	})
}
