package replicas

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// Kinds of calls between nodes.
const (
	kindReport = "comparison"
	kindHold   = "hold-state"
	kindDigest = "digest-held-state"
)

const (
	// lookEvery is how often a node fetches the leader's report, and the leader looks whether a comparison is due.
	lookEvery = 15 * time.Second
	// followEvery replaces lookEvery while a comparison runs, because somebody may be waiting for it.
	followEvery = 200 * time.Millisecond
	// firstAfter lets the other nodes start and catch up before a new process compares them unasked.
	firstAfter = time.Minute
)

// Comparer is one node's part in the comparisons.
type Comparer struct {
	plane   *control.Plane
	release string
	wake    chan struct{} // of capacity 1

	mu     sync.Mutex
	report Report
	asked  fsm.Time   // the Began of a comparison that this node has yet to run or to finish; zero if there is none
	held   *heldState // nil if there is none
}

// reportQuery asks the leader for its Report.
type reportQuery struct {
	// Compare begins a comparison, unless one is running.
	Compare bool `cbor:"compare,omitempty"`
}

// New makes a comparer for a node of the given release, and starts nothing.
func New(plane *control.Plane, release string) *Comparer {
	c := &Comparer{plane: plane, release: release, wake: make(chan struct{}, 1)}
	control.Handle(plane, kindReport, func(_ context.Context, q reportQuery) (Report, error) {
		if q.Compare {
			return c.begin(), nil
		}
		return c.Report(), nil
	})
	control.Handle(plane, kindHold, c.hold)
	control.Handle(plane, kindDigest, c.digest)
	return c
}

// Report asks no other node. On a follower it may be lookEvery behind the leader's.
func (c *Comparer) Report() Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.report
}

// Compare has the leader begin a comparison, and does not wait for its end. The report shows none running if the leader cannot be
// reached.
func (c *Comparer) Compare(ctx context.Context) Report {
	defer c.wakeUp()
	return c.fetch(ctx, reportQuery{Compare: true})
}

func (c *Comparer) wakeUp() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// begin marks a comparison as running at once, so that the caller can wait for exactly that one.
func (c *Comparer) begin() Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.asked.IsZero() {
		c.asked = fsm.TimeOf(c.plane.Now())
	}
	c.report.Running = c.asked
	c.wakeUp()
	return c.report
}

// fetch takes over the leader's report. A leader that has just started has no result, and then this node keeps its own.
func (c *Comparer) fetch(ctx context.Context, q reportQuery) Report {
	ctx, cancel := context.WithTimeout(ctx, c.plane.AskTimeout())
	defer cancel()
	leaders, err := control.Open[Report](func() ([]byte, error) {
		question, err := control.Encode(q)
		if err != nil {
			return nil, err
		}
		return c.plane.Proposer.Forward(ctx, kindReport, question)
	})
	if err != nil {
		c.plane.Logger.Debug("the leader's comparison of the replicas is not known", "err", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	leaders.Last = cmp.Or(leaders.Last, c.report.Last)
	if !c.plane.Leads() { // the leader's own report may be newer by now
		c.report = leaders
	}
	return leaders
}

// Run compares while this node leads, and otherwise follows the leader's results. It returns the context's error.
func (c *Comparer) Run(ctx context.Context) error {
	started := time.Now()
	for {
		pause := lookEvery
		if !c.Report().Running.IsZero() {
			pause = followEvery
		}
		select {
		case <-time.After(pause):
		case <-c.wake:
		case <-ctx.Done():
			return ctx.Err()
		}
		if !c.plane.Leads() {
			c.fetch(ctx, reportQuery{})
		}
		if c.plane.Leads() && time.Since(started) >= firstAfter && c.isDue() {
			c.begin()
		}
		c.compareIfAsked(ctx)
	}
}

func (c *Comparer) isDue() bool {
	last := c.Report().Last
	return c.plane.State().Initialised() && (last == nil || last.nextIsDue(fsm.TimeOf(c.plane.Now())))
}

func (c *Comparer) compareIfAsked(ctx context.Context) {
	c.mu.Lock()
	began := c.asked
	if began.IsZero() && c.plane.Leads() {
		c.report.Running = 0 // that was the former leader's comparison
	}
	c.mu.Unlock()
	if began.IsZero() {
		return
	}
	result := c.compare(ctx, began)
	c.mu.Lock()
	c.report, c.asked = Report{Last: result}, 0
	c.mu.Unlock()
	if ctx.Err() == nil {
		c.plane.Logger.Info("the replicas were compared",
			"index", result.Index, "nodes", result.Compared, "skipped", result.Skipped, "differing", result.Groups)
	}
}
