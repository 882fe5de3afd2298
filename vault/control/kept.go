package control

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Nodes that share a source of time, or a hypervisor, jump together, and then their clocks agree. So each node also keeps the time: the one that the cluster had, and what
// passed since by a clock that nobody sets. A leader whose nodes' clocks say something else goes on by the kept time, and does nothing that is due.
const (
	// maxLeap is how far the clocks may come away from the time that was kept. Nothing in a key's life hangs on a minute.
	maxLeap = time.Minute
	// maxOutage is how long the log may have told no time before a leader believes its nodes' clocks, if all of them were started anew and nobody has kept the time.
	maxOutage = 24 * time.Hour
	// keepTimeEvery is how often the log tells the time when it has nothing else to tell: an idle cluster that is started anew has not been off for long.
	keepTimeEvery = time.Hour
	// kept time follows the clocks by one part of keptPace: clocks that are set a little now and then cost nothing, and a small jump ends by itself.
	keptPace = 100
	// freshConfirmation is the age up to which a confirmation's time stands for the present. A node looks for one every clockPeriod.
	freshConfirmation = maxLeap / 2
)

// keptTime is the time that a node keeps.
type keptTime struct {
	elapsed func() time.Duration // since whatever moment, sleep included
	// agreed returns the median of the nodes' clocks.
	agreed func() (now time.Time, sure bool)

	mu        sync.Mutex
	known     bool
	time      time.Time
	at        time.Duration // on elapsed, when it was time
	confirmed uint64        // index at which somebody said last, for all that this node knows, what the time is
}

// now returns the kept time, or false while this node has kept none. A new confirmation replaces the kept time.
func (k *keptTime) now(s *fsm.State) (time.Time, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if said := s.Cluster().Kept; k.known && said.Index > k.confirmed {
		k.time, k.at, k.confirmed = said.Time.Time(), k.elapsed(), said.Index
		// A node that was cut off, or that replays its log, sees a confirmation late. It would stay behind by that delay, and pass the
		// error on to nodes that start. It forgets the time instead, and tendTime asks the other nodes.
		present, _ := k.agreed()
		k.known = present.Sub(k.time).Abs() <= freshConfirmation
	}
	k.catchUp(s.Time().Time())
	return k.time.Add(k.elapsed() - k.at), k.known
}

// catchUp repairs a kept time that has missed a pause of the machine. It cannot be earlier than a committed stamp. The log may be ahead
// after a wrong confirmation, so the median of the clocks bounds the step. A lag of up to maxLeap stays, because leaders stamp by clocks
// that are that far ahead: following each such stamp would let many small jumps of all clocks add up.
func (k *keptTime) catchUp(stamp time.Time) {
	earliest, sure := k.agreed()
	if stamp.Before(earliest) {
		earliest = stamp
	}
	if at := k.elapsed(); k.known && sure && earliest.Sub(k.time.Add(at-k.at)) > maxLeap {
		k.time, k.at = earliest.Round(0), at
	}
}

// begin takes over a time, if this node has kept none.
func (k *keptTime) begin(now time.Time, s *fsm.State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.known {
		k.known, k.time, k.at, k.confirmed = true, now.Round(0), k.elapsed(), s.Cluster().Kept.Index
	}
}

// follow moves it towards a clock, by no more than keptPace allows for the time since the last step.
// It reads the elapsed time once, and before the clock, so that a pause of the machine at any point loses no time.
func (k *keptTime) follow(clock func() time.Time, s *fsm.State) {
	if _, known := k.now(s); !known {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	passed := k.elapsed() - k.at
	now := k.time.Add(passed)
	most := passed / keptPace
	k.time = now.Add(min(max(clock().Sub(now), -most), most))
	k.at += passed
}

// leap is how far a clock is ahead of the time that the cluster kept: the median of what nodes say, given as distances from this node's clock. If
// nobody has kept it, the log's last stamp decides: the clock is believed unless it is earlier, or the cluster would have been off for longer than maxOutage.
func (t *Clock) leap(clock time.Time, kept []time.Duration, own time.Time) time.Duration {
	if len(kept) > 0 {
		slices.Sort(kept)
		return clock.Sub(own.Add(kept[(len(kept)-1)/2]))
	}
	last := t.plane.State().Time()
	if off := clock.Sub(last.Time()); last != 0 && (off < -maxLeap || off > maxOutage) {
		return off
	}
	return 0
}

// tendTime goes on with the kept time. A node that was started asks the others for theirs; if there is none, the leader decides.
func (t *Clock) tendTime(ctx context.Context) {
	s := t.plane.State()
	if _, known := t.kept.now(s); known || !s.Initialised() {
		t.kept.follow(t.plane.Now, s)
		return
	}
	if _, kept := t.clockOffsets(ctx, s.Nodes()); len(kept) > 0 {
		slices.Sort(kept)
		t.kept.begin(t.plane.Now().Add(kept[(len(kept)-1)/2]), s)
	}
}

// tellLog has the log tell the time if nothing else did. It does so sooner while a node's kept time lags, so that the node can catch up.
func (t *Clock) tellLog(ctx context.Context, c *comparison) {
	every := keepTimeEvery
	if c.lagging {
		every = maxLeap / 2
	}
	if s := t.plane.State(); !s.Initialised() || t.plane.Now().Sub(s.Time().Time()) < every || t.Fit(ctx) != nil {
		return
	}
	if _, err := t.plane.Propose(ctx, fsm.KeepTime{}); err != nil && ctx.Err() == nil {
		t.plane.Logger.Info("the log was not told the time; the leader will try again", "err", err)
	}
}

// confirmClock is the leader's part of an administrator's word that the nodes' clocks are right. His own clock must say the same: it is the one witness from outside.
func (t *Clock) confirmClock(ctx context.Context, said fsm.ConfirmClock, e fsm.Entry, entry []byte) (fsm.Result, error) {
	c := t.compareClock(ctx, always)
	now := t.plane.Now().Add(c.off)
	switch off := said.Time.Time().Sub(now); {
	case !c.sure:
		return fsm.Result{}, fmt.Errorf("%w: node %s could not compare its clock with a majority of the nodes'; try again", ErrClock, t.plane.Node)
	case off.Abs() > maxLeap:
		return fsm.Result{}, fmt.Errorf("%w: the nodes' clocks say %s, and that of the administrator's machine %s; set those that are wrong", ErrClock, fsm.TimeOf(now), said.Time)
	}
	r, err := t.plane.proposeEncoded(ctx, e, entry, fsm.TimeOf(now))
	if err == nil {
		t.compareClock(ctx, always) // with the time that is kept now
	}
	return r, err
}
