package control

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
)

const (
	// ClockTolerance is how far a leader's clock may be from the median of the nodes' before it stamps by the median, and plans and carries
	// out no dates.
	ClockTolerance = 5 * time.Second
	// clockPeriod is how often a node compares its clock with the others'.
	clockPeriod = 5 * time.Second
	// clockWait bounds a comparison: a new leader's first write waits for it, and a dead node would make it wait for ever. The round
	// trips are added to it.
	clockWait = 300 * time.Millisecond
	// clockGrace is how much longer it waits for the others when a majority has answered and agrees: a leader is new most often
	// because a node died, and nobody should wait for that one.
	clockGrace = 20 * time.Millisecond
	// clockTries bounds how often a comparison is made if pauses keep interrupting it.
	clockTries = 3
)

// Clock is the time by which a node stamps and does what is due, while it leads. Every node knows by it how far its own clock is off the others'.
type Clock struct {
	plane     *Plane
	compared  atomic.Pointer[comparison] // of clocks, the latest; nil before the first
	comparing *semaphore.Weighted        // one at a time
	kept      keptTime
}

// Stamp is the time that this leader puts into an entry. Log time never goes back, so one stamp of a clock that is hours ahead would
// make every later request look expired; the median of the nodes' clocks is what one wrong clock cannot move.
func (t *Clock) Stamp(ctx context.Context) fsm.Time {
	now, c := t.tellTime(ctx)
	if c.leapt() {
		return fsm.TimeOf(now.Add(c.off - c.leap))
	}
	if c.off.Abs() > ClockTolerance {
		return fsm.TimeOf(now.Add(c.off))
	}
	return fsm.TimeOf(now)
}

// comparison is what came of comparing the clocks, and when it was by the wall clock and by the one that nobody sets.
type comparison struct {
	wall time.Time
	at   time.Duration
	off  time.Duration // how far the median of the nodes' clocks is ahead of this one's
	leap time.Duration // how far that median is ahead of the time that the cluster kept
	sure bool          // a majority answered
	told bool          // the node's log says that they leapt: that of a leader does
	// lagging reports that a node's kept time is more than maxLeap behind the median of the clocks.
	lagging bool
}

func (c *comparison) leapt() bool { return c.leap.Abs() > maxLeap }

// stepOf is how far the wall clock, which says now, was set since a comparison.
func (t *Clock) stepOf(c *comparison, now time.Time) time.Duration {
	return now.Round(0).Sub(c.wall.Round(0)) - (t.plane.Elapsed() - c.at)
}

func (t *Clock) stepped(c *comparison, now time.Time) bool {
	return c == nil || t.stepOf(c, now).Abs() > ClockTolerance
}

// continued is what is known at a later time of the wall clock without asking anybody.
func (t *Clock) continued(c *comparison, now time.Time) *comparison {
	next := &comparison{wall: now, at: t.plane.Elapsed()}
	if c != nil {
		next.off, next.leap = c.off-t.stepOf(c, now), c.leap
	}
	return next
}

// tellTime reads the wall clock, with a comparison that it has not been set since.
func (t *Clock) tellTime(ctx context.Context) (time.Time, comparison) {
	now, c := t.plane.Now(), t.compared.Load()
	if t.stepped(c, now) {
		c = t.compareClock(ctx, func(last *comparison) bool { return t.stepped(last, t.plane.Now()) })
		now = t.plane.Now()
	}
	return now, *c
}

// compareClock asks every node for its wall clock, unless the latest comparison needs none any more, and keeps the median's distance from
// this one's. Of two middle ones it takes the earlier, because a stamp that is too early does no harm. One comparison runs at a time, and
// nobody stamps by the former one meanwhile. If no majority answers, the former result stays, corrected by what this wall clock was set by
// since, and is marked as not sure.
func (t *Clock) compareClock(ctx context.Context, needed func(*comparison) bool) *comparison {
	if t.comparing.Acquire(ctx, 1) != nil {
		return t.continued(t.compared.Load(), t.plane.Now())
	}
	defer t.comparing.Release(1)
	last := t.compared.Load()
	if !needed(last) {
		return last
	}
	nodes := t.plane.State().Nodes()
	offsets, kept := t.clockOffsets(context.WithoutCancel(ctx), nodes) // no longer than clockWait, and for others too
	c := t.continued(last, t.plane.Now())
	if len(offsets) > len(nodes)/2 {
		slices.Sort(offsets)
		c.off, c.sure = offsets[(len(offsets)-1)/2], true
	}
	c.leap = t.leap(c.wall.Add(c.off), kept, c.wall)
	c.lagging = len(kept) > 0 && c.off-slices.Min(kept) > maxLeap
	c.told = c.leapt() && t.plane.Leads()
	t.compared.Store(c)
	if c.told && (last == nil || !last.told) {
		t.plane.Logger.Error("the nodes' clocks agree with each other, and not with the time that the cluster has kept. Until they do, nothing that is scheduled is done, and entries are stamped with the kept time. If the clocks are right, say so with: conclave clock confirm", "ahead_by", c.leap)
	}
	if c.off.Abs() > ClockTolerance && (last == nil || last.off.Abs() <= ClockTolerance) {
		t.plane.Logger.Error("this node's clock is wrong; set it. While the node leads it refuses changes with a date, does nothing that is scheduled, and stamps entries with the median of the nodes' clocks", "off_by", -c.off)
	}
	return c
}

func always(*comparison) bool { return true }

// Agreed is the median of the nodes' clocks, for what others will look at with clocks of their own: a certificate that was dated by the log, after a cluster was off for
// long, would have ended when it was made. If no majority answers it is the log's time. One wrong clock moves neither.
func (t *Clock) Agreed(ctx context.Context) time.Time {
	s := t.plane.State()
	nodes := s.Nodes()
	offsets, _ := t.clockOffsets(ctx, nodes)
	if len(offsets) <= len(nodes)/2 {
		return s.Time().Time()
	}
	slices.Sort(offsets)
	return t.plane.Now().Add(offsets[(len(offsets)-1)/2])
}

// Known is the time by the median of the nodes' clocks, as this node heard last, and whether a majority had said theirs. It asks nobody: this node's own clock may be set
// meanwhile, and is believed in nothing but how fast it runs. A node alone has only its own.
func (t *Clock) Known() (now time.Time, sure bool) {
	now = t.plane.Now()
	c := t.compared.Load()
	if c == nil {
		return now, len(t.plane.State().Nodes()) < 2
	}
	return now.Add(c.off - t.stepOf(c, now)), c.sure
}

// Fit refuses while this leader's clock is more than ClockTolerance off the median of the nodes' clocks, or cannot be compared. What only
// needs a stamp goes on, by the median: a seal or a suspension must not wait until somebody sets a clock. What plans or carries out a date
// waits: the leader that can tell the time must be the one that says what time it is.
func (t *Clock) Fit(ctx context.Context) error {
	_, c := t.tellTime(ctx)
	if !c.sure {
		c = *t.compareClock(ctx, func(last *comparison) bool { return !last.sure })
	}
	switch {
	case c.off.Abs() > ClockTolerance:
		return fmt.Errorf("%w: node %s is %s off the median of the nodes' clocks; set its clock, or make another node lead", ErrClock, t.plane.Node, -c.off.Round(time.Second))
	case c.leapt():
		return fmt.Errorf("%w: the nodes' clocks are %s the time that the cluster has kept; set them, or, if they are right, say so with: conclave clock confirm", ErrClock, apart(c.leap))
	case !c.sure:
		return fmt.Errorf("%w: node %s could not compare its clock with a majority of the nodes' within %s; try again",
			ErrClock, t.plane.Node, t.wait())
	}
	return nil
}

// Alarm says in a node's status what is wrong with its clock, and, while it leads, with all of them.
func (t *Clock) Alarm() string {
	c := t.compared.Load()
	if c == nil {
		return ""
	}
	now := t.plane.Now()
	off := c.off - t.stepOf(c, now) // it may have been set since
	// The log's time never goes back, whatever is confirmed. Until the clocks come near it, every new request id looks too old.
	caughtUp := t.plane.State().Time().Add(-fsm.RequestHorizon)
	switch {
	case off.Abs() > ClockTolerance:
		return fmt.Sprintf("its clock is %s off the others'", -off.Round(time.Second))
	case !t.plane.Leads():
		return ""
	case c.leapt():
		return fmt.Sprintf("the nodes' clocks are %s the time that the cluster has kept: nothing scheduled is done until they are set, or an administrator says that they are right (conclave clock confirm)", apart(c.leap))
	case !c.sure:
		return "too few nodes tell it the time to compare its clock"
	case caughtUp.After(fsm.TimeOf(now.Add(off))):
		return fmt.Sprintf("the log's time is ahead of the clocks, and never goes back: keys can be used, suspended and revoked, but most other changes are refused as too old until %s (conclave help classes)", caughtUp)
	}
	return ""
}

// clockReading is what a node says of the time.
type clockReading struct {
	Wall time.Time `cbor:"wall"`
	Kept fsm.Time  `cbor:"kept,omitempty"` // 0: it has kept none
}

func (t *Clock) readClock() clockReading {
	r := clockReading{Wall: t.plane.Now().UTC()}
	if kept, known := t.kept.now(t.plane.State()); known {
		r.Kept = fsm.TimeOf(kept)
	}
	return r
}

func (t *Clock) wait() time.Duration { return t.plane.Patience(clockWait, ConnectTrips) }

// clockOffsets are how far the clocks of the nodes that answer in time are ahead of this one's, and how far the times are that they have kept.
//
// If this machine is paused or its clock is set meanwhile, an offset is wrong by half of that jump, so the nodes are asked again.
func (t *Clock) clockOffsets(ctx context.Context, nodes []fsm.Node) (offsets, kept []time.Duration) {
	for range clockTries {
		begun := t.plane.Now().Round(0) // Go's monotonic reading shows neither
		offsets, kept = t.askClocks(ctx, nodes)
		if took := t.plane.Now().Sub(begun); took.Abs() <= t.wait()+ClockTolerance {
			return offsets, kept
		}
	}
	return nil, nil
}

func (t *Clock) askClocks(ctx context.Context, nodes []fsm.Node) (offsets, kept []time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, t.wait())
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	type answer struct{ off, kept *time.Duration }
	answers, late := make(chan answer, len(nodes)), (<-chan time.Time)(nil)
	for _, n := range nodes {
		asking.Go(func() {
			off, kept := t.offsetsOf(ctx, n.ID)
			answers <- answer{off, kept}
		})
	}
	for range nodes {
		select {
		case a := <-answers:
			if a.off != nil {
				offsets = append(offsets, *a.off)
			}
			if a.kept != nil {
				kept = append(kept, *a.kept)
			}
		case <-late:
			return offsets, kept
		}
		// While the answers disagree, those of distant nodes decide which clock is wrong.
		if len(offsets) <= len(nodes)/2 || slices.Max(offsets)-slices.Min(offsets) > ClockTolerance {
			late = nil
		} else if late == nil {
			late = time.After(clockGrace)
		}
	}
	return offsets, kept
}

// offsetsOf asks one node; nil for what it does not say. This one need not be reached to be asked.
func (t *Clock) offsetsOf(ctx context.Context, id fsm.NodeID) (off, kept *time.Duration) {
	asked := t.plane.Now()
	theirs, err := t.readClock(), error(nil)
	if id != t.plane.Node {
		theirs, err = Ask[clockReading](ctx, t.plane, id, kindClock, struct{}{})
	}
	if err != nil {
		return nil, nil
	}
	between := asked.Add(t.plane.Now().Sub(asked) / 2)
	apart := theirs.Wall.Sub(between)
	if theirs.Kept == 0 {
		return &apart, nil
	}
	keeps := theirs.Kept.Time().Sub(between)
	return &apart, &keeps
}

// watchClock keeps the time and compares clocks. A node that has heard of no majority yet asks again soon.
func (t *Clock) watchClock(ctx context.Context) error {
	tick := time.NewTimer(clockPeriod / 10)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(clockPeriod)
			t.tendTime(ctx)
			if !t.plane.State().Initialised() {
				continue
			}
			c := t.compareClock(ctx, always)
			if !c.sure {
				tick.Reset(clockPeriod / 5)
			}
			if t.plane.Leads() && t.plane.ReadyToLead(ctx) == nil {
				t.tellLog(ctx, c)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// apart says on which side of a time clocks are.
func apart(leap time.Duration) string {
	if leap < 0 {
		return (-leap).Round(time.Second).String() + " behind"
	}
	return leap.Round(time.Second).String() + " ahead of"
}
