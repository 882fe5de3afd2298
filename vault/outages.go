package vault

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// silentChecksForOutage is how many of the scheduler's checks in a row must find that the Raft log has had no entry for a long time. After
// that many, the scheduler concludes that the cluster is down.
const silentChecksForOutage = 60

// outages detects periods in which the cluster was down. A long time between two entries of the Raft log (a silence) can mean an outage, or
// only that the clocks jumped. A silence counts as an outage if this process observed it for long enough, or started after it began. Only
// the scheduler uses this type.
type outages struct {
	// down is the latest time at which the cluster may have been down. It is first set to the time when this process started, and advances
	// whenever the process observes an outage.
	down fsm.Time
	// reported is the time at which the most recently reported outage began.
	reported fsm.Time
	// silent counts the consecutive checks that found no recent entry in the Raft log.
	silent int
}

func (o *outages) watch(s *fsm.State, now fsm.Time) {
	if s.LastSilence(now).Until != now {
		o.silent = 0
		return
	}
	o.silent++
	if o.silent >= silentChecksForOutage {
		o.down = now
	}
}

// lastSilence returns the most recent long period without an entry in the Raft log. It also returns true if that period was an outage that
// this process has not reported yet.
func (o *outages) lastSilence(s *fsm.State, now fsm.Time) (fsm.Silence, bool) {
	silence := s.LastSilence(now)
	return silence, silence.From.After(o.reported) && silence.From.Before(o.down)
}

// report tells the state machine that an outage has ended. Some key versions are published for a while before they are activated, so that
// relying parties can fetch them. Nobody could fetch them during the outage, so their waiting time starts again. The leader calls report
// before it activates any such version.
func (o *outages) report(ctx context.Context, plane *control.Plane) error {
	silence, unreported := o.lastSilence(plane.State(), plane.Clock.Stamp(ctx))
	if !unreported {
		return nil
	}
	if len(plane.State().Schedule().KeysPublishingSuccessor()) > 0 {
		if _, err := plane.Propose(ctx, fsm.KeepTime{OutageEnded: silence.Until}); err != nil {
			return err
		}
	}
	o.reported = silence.From
	return nil
}
