package node

import (
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// A node that learns of a confirmation late must neither take its date for the present, nor keep the time from before it.
func TestANodeThatLearnsOfAConfirmationLateKeepsTheRightTime(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, absence := range map[string]struct{ begin, end func(*world, fsm.NodeID) }{
		"cut off": {(*world).isolate, func(w *world, _ fsm.NodeID) { w.heal() }},
		"stopped": {(*world).kill, func(w *world, id fsm.NodeID) { w.restart(id) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				const jump = 48 * time.Hour
				ahead := w.jumping()
				w.unsealed(3)
				late := w.followers()[0].id
				time.Sleep(10 * time.Second)
				absence.begin(w, late)
				ahead.Store(int64(jump))
				time.Sleep(10 * time.Second)
				w.must(w.confirms(w.leader(), jump))
				time.Sleep(5 * time.Minute)
				absence.end(w, late)
				time.Sleep(time.Minute)

				// Of two kept times the earlier one counts, so the late node now decides.
				for _, p := range w.followers() {
					if p.id != late {
						w.kill(p.id)
					}
				}
				w.never(20*time.Second, "right clocks are doubted", func() bool { return w.leader().vault.Control.Clock.Alarm() != "" })

				// Without a kept time, a jump of less than a day would pass.
				led := w.leader().id
				w.kill(led)
				ahead.Add(int64(time.Hour))
				w.restart(led)
				time.Sleep(20 * time.Second)
				if err := w.leader().vault.Control.Clock.Fit(w.ctx()); !errors.Is(err, control.ErrClock) {
					t.Errorf("the late node has not kept the time, because a jump of an hour passes: %v", err)
				}
			})
		})
	}
}
