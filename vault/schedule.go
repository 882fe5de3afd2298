package vault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/issuer"
)

const (
	// lookForDue is how often a leader looks for scheduled actions that are due. An action may be this late.
	lookForDue = time.Second
	// dueBatch is how many actions of each sort are taken up at a time; the rest follow at once.
	dueBatch = 256
	// dueWorkers is how many proposals are under way together: raft commits them in few batches.
	dueWorkers = 16
	// firstRetry and lastRetry bound the pauses after a due action was refused, doubled each time: what stands in its way, such as a node
	// that cannot use the algorithm, is removed by people.
	firstRetry = 10 * time.Second
	lastRetry  = time.Hour
)

// scheduler carries out due actions while this node leads.
type scheduler struct {
	plane    *control.Plane
	keys     *Keys
	issuers  *issuer.Keeper
	deferred deferred

	servingStart *servingStart

	outages  outages
	unsealed uint64 // the index of the latest unseal that it has seen
}

// deferred remembers, on a leader, what was refused and when to try it again. Only the scheduler and its workers touch it.
type deferred struct {
	mu  sync.Mutex
	all map[fsm.Due]pause
}

type pause struct {
	until time.Time
	last  time.Duration
}

// skip reports whether it is too early to try again. Monotonic time: a clock that is set must not stop the scheduler.
func (d *deferred) skip(due fsm.Due) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, known := d.all[due]
	return known && time.Now().Before(p.until)
}

// after puts a due action off and reports whether it is the first time.
func (d *deferred) after(due fsm.Due) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, known := d.all[due]
	p.last = min(max(2*p.last, firstRetry), lastRetry)
	p.until = time.Now().Add(p.last)
	if d.all == nil {
		d.all = map[fsm.Due]pause{}
	}
	d.all[due] = p
	return !known
}

// tidy forgets actions that have not been refused for long: they were done, or their object has changed.
func (d *deferred) tidy() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for due, p := range d.all {
		if time.Since(p.until) > lastRetry {
			delete(d.all, due)
		}
	}
}

func (sc *scheduler) run(ctx context.Context) error {
	tick := time.NewTicker(lookForDue)
	defer tick.Stop()
	sc.outages.down = fsm.TimeOf(sc.plane.Now())
	for {
		select {
		case <-tick.C:
			sc.outages.watch(sc.plane.State(), fsm.TimeOf(sc.plane.Now()))
			for sc.executeDue(ctx) {
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// executeDue proposes what is due and reports whether there may be more of it at once. Each proposal carries date and revision, so it
// does no harm if an earlier leader's is still on its way: the state machine takes the first and refuses the other.
func (sc *scheduler) executeDue(ctx context.Context) bool {
	now := fsm.TimeOf(sc.plane.Now())
	if !sc.plane.Leads() {
		return false
	}
	if _, unreported := sc.outages.lastSilence(sc.plane.State(), now); !unreported && !sc.anythingDue(now.Add(control.ClockTolerance)) {
		return false
	}
	if sc.plane.ReadyToLead(ctx) != nil || sc.plane.Clock.Fit(ctx) != nil || sc.outages.report(ctx, sc.plane) != nil {
		return false
	}
	sc.deferred.tidy()
	s := sc.plane.State()
	sc.retryAfterUnseal(s)
	now, knowsDates := sc.plane.Clock.Stamp(ctx), sc.servingStart.known()
	waits := func(d fsm.Due) bool {
		return (d.Kind == fsm.DueDestroy && !knowsDates) || s.Schedule().AwaitsServing(d, now) ||
			sc.deferred.skip(d) || s.Schedule().AwaitsRotation(d)
	}
	work := onePerObject(s.Schedule().Due(now, dueBatch, waits))
	g, working := errgroup.WithContext(ctx)
	g.SetLimit(dueWorkers)
	for _, d := range work {
		g.Go(func() error { return sc.execute(working, s, d) })
	}
	// An error is leadership that ended or this node that stops: whoever leads next goes on.
	return g.Wait() == nil && ctx.Err() == nil && mayGoOnAtOnce(sc.plane.State(), work)
}

// mayGoOnAtOnce reports whether another round can follow the given one without waiting for the next look. s is the state after it.
//
// The round must have changed a key, or else an action that is always refused would fill the log. And restrictions must not pile up while
// they wait for a node that is cut off, because a full table of barriers would refuse a suspension.
func mayGoOnAtOnce(s *fsm.State, round []fsm.Due) bool {
	changed := func(d fsm.Due) bool {
		k := s.KeyRecord(fsm.KeyName(d.Subject))
		return k != nil && k.Revision != d.Revision
	}
	return slices.ContainsFunc(round, changed) && len(s.Barriers().Pending()) <= dueBatch
}

// retryAfterUnseal ends all pauses when a node has been unsealed, because rotations may have waited for that.
func (sc *scheduler) retryAfterUnseal(s *fsm.State) {
	for _, n := range s.Nodes() {
		if n.OpenedAt > sc.unsealed {
			sc.unsealed = n.OpenedAt
			sc.deferred.all = nil // no worker is running
		}
	}
}

// anythingDue costs the same however much the catalog holds.
func (sc *scheduler) anythingDue(at fsm.Time) bool {
	next, some := sc.plane.State().Schedule().Next()
	return some && !next.After(at)
}

// onePerObject keeps the first of each object: with it the revision changes, so the others wait for the next round. Their order is kept
// that way, too: a rotation goes before the deactivation that it is to precede.
func onePerObject(due []fsm.Due) []fsm.Due {
	seen := make(map[string]bool, len(due))
	var first []fsm.Due
	for _, d := range due {
		if !seen[d.Subject] {
			seen[d.Subject] = true
			first = append(first, d)
		}
	}
	return first
}

// execute proposes one. Its error is that nothing can be proposed now; a refusal is put off.
func (sc *scheduler) execute(ctx context.Context, s *fsm.State, d fsm.Due) error {
	c := fsm.ExecuteDue{Due: d}
	if s.Grows(c) {
		if err := sc.plane.Room.Left(); err != nil {
			sc.putOff(ctx, d, err)
			return nil
		}
	}
	var err error
	switch d.Kind {
	case fsm.DueRotate, fsm.DueUses:
		c.Material, err = sc.rotationMaterial(ctx, s, d)
	case fsm.DueRenew:
		c, err = sc.renewalCommand(ctx, s, d)
	case fsm.DueActivate:
		err = sc.checkMayTakeOver(ctx, s, d)
	}
	if err != nil {
		sc.putOff(ctx, d, err)
		return nil
	}
	if err := sc.plane.CollectUses(ctx, c); err != nil { // a destruction cannot be undone, so it waits for a node that may know of a caller
		sc.putOff(ctx, d, err)
		return nil
	}
	r, err := sc.plane.Propose(ctx, c)
	if errors.Is(err, control.ErrBug) { // the other dates must not wait for this one
		sc.putOff(ctx, d, err)
		return nil
	}
	if err != nil {
		return err
	}
	if r.Code != fsm.CodeOK && r.Code != fsm.CodeVersionConflict { // a conflict: it was done, or somebody changed the object
		sc.putOff(ctx, d, control.Refusal(r))
	}
	return nil
}

func (sc *scheduler) putOff(ctx context.Context, d fsm.Due, err error) {
	if ctx.Err() != nil {
		return
	}
	if sc.deferred.after(d) {
		sc.plane.Logger.Warn("a scheduled action failed and will be tried again", "due", d.Kind.String(), "subject", d.Subject, "version", d.Version, "at", d.At, "err", err)
	}
}

// rotationMaterial makes the next version of a key: in this node's HSM, or, if this node is sealed or drained, in that of any other that is not.
func (sc *scheduler) rotationMaterial(ctx context.Context, s *fsm.State, d fsm.Due) (fsm.Material, error) {
	k, found := s.Key(fsm.KeyName(d.Subject))
	if !found {
		return fsm.Material{}, fmt.Errorf("%w: there is no key %q", guard.ErrNotFound, d.Subject)
	}
	q := generateQuery{Key: k.Name, Version: k.Versions[len(k.Versions)-1].Version + 1}
	return onAnyNode(ctx, sc.plane, kindGenerate, q, sc.keys.generateNext)
}

// onAnyNode answers a question on this node. If that fails, as when it is sealed or drained, it asks the others in turn.
func onAnyNode[Q, A any](
	ctx context.Context, plane *control.Plane, kind string, q Q, here func(context.Context, Q) (A, error),
) (A, error) {
	answer, failed := here(ctx, q)
	if failed == nil {
		return answer, nil
	}
	for _, n := range plane.State().Nodes() {
		if n.ID == plane.Node || n.DrainedAt != 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, plane.AskTimeout())
		answer, err := control.Ask[A](ctx, plane, n.ID, kind, q)
		cancel()
		if err == nil {
			return answer, nil
		}
		failed = errors.Join(failed, fmt.Errorf("node %s: %w", n.ID, err))
	}
	return answer, failed
}
