package vault

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// silentChecksForOutage is how many consecutive checks must find the log silent before the scheduler concludes that the cluster is down.
const silentChecksForOutage = 60

// outages distinguishes a silence of the log in which the cluster was down from a jump of the clocks. Only the scheduler uses it.
type outages struct {
	down     fsm.Time // when this process started, or last saw the cluster down
	reported fsm.Time // the beginning of the last outage that it has reported
	silent   int      // consecutive checks that found the log silent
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

// last returns the log's last silence, and whether it is an outage that this process has yet to report.
func (o *outages) last(s *fsm.State, now fsm.Time) (fsm.Silence, bool) {
	silence := s.LastSilence(now)
	return silence, silence.From.After(o.reported) && silence.From.Before(o.down)
}

// report restarts the wait of published successors after an outage, because relying parties could not fetch them
// during it. The leader calls it before it activates any successor.
func (o *outages) report(ctx context.Context, plane *control.Plane) error {
	silence, unreported := o.last(plane.State(), plane.Clock.Stamp(ctx))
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
