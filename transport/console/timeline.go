package console

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Besides a version's states, a phase can have these.
const replaced, unrecorded = "replaced", "unknown"

// phase is a state of a version. It lasts until the next phase.
type phase struct {
	state string
	since time.Time
}

// phasesOf reads a version's states from its key's history. Where that is archived, the version's own dates give what they can.
func phasesOf(v *vaultpb.KeyVersion, history []*vaultpb.Event) (all []phase) {
	before := unrecorded
	for _, e := range history {
		if e.GetVersion() != v.GetVersion() || fsm.StateNamed(e.GetTo()) == fsm.StateUnknown || e.GetFrom() == e.GetTo() {
			continue
		}
		if len(all) == 0 && e.GetFrom() == fsm.StateActive.String() {
			before = e.GetFrom()
		}
		all = append(all, phase{e.GetTo(), e.GetTime().AsTime()})
	}
	if len(all) == 0 || all[len(all)-1].state != v.GetState() {
		all = append(all, phase{v.GetState(), v.GetChangedAt().AsTime()})
	}
	if at := v.GetActivatedAt(); at != nil && at.AsTime().Before(all[0].since) {
		all = slices.Insert(all, 0, phase{before, at.AsTime()})
	}
	return all
}

// ActiveUntil returns when the version last stopped being active; nil if it is still active, or the history does not say.
func (r versionRow) ActiveUntil() (until *timestamppb.Timestamp) {
	for i, p := range r.phases {
		if p.state == fsm.StateActive.String() {
			until = nil
		} else if i > 0 && r.phases[i-1].state == fsm.StateActive.String() {
			until = timestamppb.New(p.since)
		}
	}
	return until
}

// drawnPhases tells the time in which an active version was current from the time after its replacement.
func (r versionRow) drawnPhases() (all []phase) {
	at := r.ReplacedAt.AsTime()
	for i, p := range r.phases {
		endsBefore := i+1 < len(r.phases) && !r.phases[i+1].since.After(at)
		switch {
		case r.ReplacedAt == nil || p.state != fsm.StateActive.String() || endsBefore:
			all = append(all, p)
		case p.since.Before(at):
			all = append(all, p, phase{replaced, at})
		default:
			all = append(all, phase{replaced, p.since})
		}
	}
	return all
}

// timeline draws a lane for each version. Positions are percentages.
type timeline struct {
	Lanes       []lane
	First, Last time.Time
	Planned     bool
	Now         string   // the position of the present
	States      []string // for the legend
}

type lane struct {
	Version   uint32
	Stretches []stretch
}

type stretch struct{ State, X, Width, Title string }

// presentAt returns the position of the present. Past and future share one scale, except that each gets a least width. A date in ten
// years would otherwise hide the past.
func presentAt(past, future time.Duration) float64 {
	const leastWidth = 12.0
	if future == 0 {
		return 100
	}
	return min(max(100*past.Seconds()/(past.Seconds()+future.Seconds()), leastWidth), 100-leastWidth)
}

// Timeline draws the versions of the table, each up to its next date.
func (k keyView) Timeline() timeline {
	now := time.Now()
	t := timeline{First: now.Add(-time.Second), Last: now}
	for _, r := range k.Rows {
		if r.phases[0].since.Before(t.First) {
			t.First = r.phases[0].since
		}
		if len(r.Plans) > 0 && r.Plans[0].At.AsTime().After(t.Last) {
			t.Last, t.Planned = r.Plans[0].At.AsTime(), true
		}
	}
	pastWidth := presentAt(now.Sub(t.First), t.Last.Sub(now))
	t.Now = fmt.Sprintf("%.2f%%", pastWidth)
	past := func(at time.Time) float64 {
		return pastWidth * min(1, float64(at.Sub(t.First))/float64(now.Sub(t.First)))
	}
	for _, r := range k.Rows {
		l, phases := lane{Version: r.GetVersion()}, append(r.drawnPhases(), phase{since: now})
		draw := func(state string, from, to float64, title string) {
			const least = 0.6 // so that a short phase is visible
			from = min(from, 100-least)
			l.Stretches = append(l.Stretches, stretch{state, fmt.Sprintf("%.2f%%", from), fmt.Sprintf("%.2f%%", max(least, to-from)), title})
			if !slices.Contains(t.States, state) {
				t.States = append(t.States, state)
			}
		}
		for i, p := range phases[:len(phases)-1] {
			if end := phases[i+1].since; !end.Equal(p.since) && !fsm.StateNamed(p.state).Destroyed() {
				draw(p.state, past(p.since), past(end), sentence(p.state)+" from "+plain.Date(p.since))
			}
		}
		if len(r.Plans) > 0 && r.Plans[0].At.AsTime().After(now) {
			share := float64(r.Plans[0].At.AsTime().Sub(now)) / float64(t.Last.Sub(now))
			draw("planned", pastWidth, pastWidth+(100-pastWidth)*share, r.Plans[0].String())
		}
		t.Lanes = append(t.Lanes, l)
	}
	return t
}

// Begins labels the left end of the axis.
func (t timeline) Begins() string { return plain.Date(t.First) }

// Ends labels the right end of the axis.
func (t timeline) Ends() *timestamppb.Timestamp { return timestamppb.New(t.Last) }
