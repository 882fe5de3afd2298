package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/transport/kind"
)

// runner makes the changes of a plan. Within a stage they keep the plan's order, except that a change follows those that it needs.
type runner struct {
	*Plan
	providers map[string][]*change
	stopped   error // that every further write would meet
}

// newRunner returns a runner that meets the needs of a change only with the given changes.
func newRunner(p *Plan, providers []*change) *runner {
	r := &runner{Plan: p, providers: map[string][]*change{}}
	for _, c := range providers {
		for _, what := range c.provides {
			r.providers[what] = append(r.providers[what], c)
		}
	}
	return r
}

// run repeats the stages while they make deferred changes safe. Weaker approval rules come last, so that they apply to no other change.
func (p *Plan) run(ctx context.Context) error {
	r := newRunner(p, p.changes)
	var holds *change
	for again := true; again; {
		writes := p.access.writes
		holds = r.pass(ctx)
		again = p.access.writes > writes || holds == nil && r.stuck() && p.bridge()
	}
	if holds == nil {
		r.stage(ctx, true, withEffect(widens))
	}
	for _, c := range p.changes {
		switch {
		case kind.Of(c.err) == kind.NeedsApproval && len(c.removals()) > 0:
			c.Detail += "; still granted: " + p.access.excess(unmade(c.removals())...)
		case c.Result != keybatch.Open || c.Detail != "":
		case c.deferred:
			c.Detail = p.whyDeferred(c.removals())
		case holds != nil:
			c.Detail = "held back until " + holds.String() + " is in force"
		}
	}
	return r.outcome()
}

// pass widens nothing while a restriction has failed or waits for approval, and returns that restriction. The one exception is a widening
// that the cluster demands before it accepts a restriction, such as the new approver of a larger quorum.
func (r *runner) pass(ctx context.Context) (holds *change) {
	r.removeInBatches(ctx)
	r.stage(ctx, false, withEffect(restricts))
	holds = r.first(func(c *change) bool { return c.Effect == restricts && c.err != nil })
	for _, e := range []effect{restricts, mixed} {
		if holds == nil {
			r.stage(ctx, true, withEffect(e))
			holds = r.first(func(c *change) bool {
				return c.Effect == e && c.Action != keep && c.Result != keybatch.Done && !c.deferred
			})
		}
	}
	r.stage(ctx, holds == nil, func(c *change) bool {
		return c.narrows || holds == nil && (c.Effect == neutral || c.Effect == widens && c.Kind != ofApproval)
	})
	return holds
}

// removalBatch is the number of grants that one command removes. After each command, every node indexes all grants again.
const removalBatch = 100

// removeInBatches removes full batches of grants. It leaves the rest to their own commands, as it does a batch that is refused
// because of one grant.
func (r *runner) removeInBatches(ctx context.Context) {
	ready := slices.DeleteFunc(slices.Clone(r.changes), func(c *change) bool {
		return c.Kind != ofGrant || c.Action != remove || c.tried || c.edits[0].progress != notMade || !r.access.safe(c.edits[0])
	})
	for batch := range slices.Chunk(ready, removalBatch) {
		if len(batch) < removalBatch || r.stopped != nil || ctx.Err() != nil {
			return
		}
		var sent []*change
		var ids []string
		var edits []*edit
		for _, c := range batch {
			if r.access.try(c.edits[0]) { // of two grants that stand in for each other, only one may go
				sent, ids, edits = append(sent, c), append(ids, c.Name), append(edits, c.edits[0])
			}
		}
		if len(sent) == 0 {
			continue
		}
		err := r.changeGrants(nil, ids...)(ctx)
		r.access.settle(edits, err)
		for _, c := range sent {
			if c.deferred = false; kind.Of(err) != kind.NotFound && kind.Of(err) != kind.Denied {
				r.record(c, err)
			}
		}
	}
}

func withEffect(e effect) func(*change) bool { return func(c *change) bool { return c.Effect == e } }

// stuck reports whether changes wait only for each other.
func (r *runner) stuck() bool {
	return r.stopped == nil && r.first(func(c *change) bool { return c.err != nil || c.refusal != nil }) == nil &&
		r.first(func(c *change) bool { return c.deferred }) != nil
}

func (r *runner) first(match func(*change) bool) *change {
	if i := slices.IndexFunc(r.changes, match); i >= 0 {
		return r.changes[i]
	}
	return nil
}

func (r *runner) stage(ctx context.Context, mayWiden bool, match func(*change) bool) {
	for _, c := range r.changes {
		if match(c) {
			r.attempt(ctx, c, mayWiden)
		}
	}
}

func (r *runner) attempt(ctx context.Context, c *change, mayWiden bool) {
	if c.Action == keep || c.tried || c.busy || c.Effect.wider() && !mayWiden || c.deferred && c.deferredAt == r.access.writes {
		return
	}
	c.busy = true
	defer func() { c.busy = false }()
	awaited := r.provide(ctx, c, mayWiden)
	if r.stopped = cmp.Or(r.stopped, keybatch.Interrupted(ctx)); r.stopped != nil {
		return
	}
	c.deferred, c.deferredAt, c.Detail = false, r.access.writes, ""
	if c.after != nil && c.after.Result != keybatch.Done {
		c.deferred, c.Detail = true, "waits for "+c.after.String()
		return
	}
	if c.deferred = len(unmade(c.follows)) > 0; c.deferred {
		return
	}
	// What does not widen is tried anyway. The cluster often accepts it, as it does a deny for a group whose new member is not approved yet.
	// So is a grant for a group whose new member is deferred, or for a provider whose change is, because those may be waiting for it.
	var err error
	mutual := awaited != nil && awaited.deferred && (awaited.Kind == ofGroup || len(awaited.follows) > 0)
	tries := awaited == nil || !c.Effect.wider() || mutual && len(c.edits) > 0
	if tries {
		err = c.write(ctx)
	}
	var later deferral
	switch refused := kind.Of(err); {
	case errors.As(err, &later):
		c.deferred, c.err = true, later.failed
	case awaited != nil && (!tries || refused == kind.NotFound || refused == kind.Conflict):
		c.deferred, c.Detail = awaited.deferred, "waits for "+awaited.String()
	default:
		r.record(c, err)
	}
}

// provide attempts the changes that c needs, and returns one that is not done, if any. It prefers one that is more than deferred.
func (r *runner) provide(ctx context.Context, c *change, mayWiden bool) (awaited *change) {
	for _, what := range c.needs {
		for _, other := range r.providers[what] {
			if r.attempt(ctx, other, mayWiden); other.Result != keybatch.Done && !other.busy && (awaited == nil || awaited.deferred) {
				awaited = other
			}
		}
	}
	return awaited
}

func (r *runner) record(c *change, err error) {
	c.tried, c.err, c.Result, c.Detail = true, err, keybatch.Done, ""
	if err == nil {
		return
	}
	c.Result, c.Detail, c.Request = keybatch.Failed, document.OneLine(err.Error()), kind.Metadata(err)[kind.MetaRequest]
	if keybatch.StopsAll(err) {
		r.stopped = err
	}
	if r.stopped != nil || kind.Of(err) == kind.NeedsApproval || kind.Of(err) == kind.BarrierPending {
		c.Result = keybatch.Open
	}
}

// outcome says that approval is needed only if nothing else is wrong, so that a pipeline can treat that exit code as waiting.
func (r *runner) outcome() error {
	worst := cmp.Or(
		r.first(func(c *change) bool { return c.err != nil && kind.Of(c.err) != kind.NeedsApproval }),
		r.first(func(c *change) bool { return c.err != nil }),
	)
	switch open := r.first(func(c *change) bool { return c.Result == keybatch.Open }); {
	case r.stopped != nil:
		return r.stopped
	case r.Refusal() != nil && (worst == nil || kind.Of(worst.err) == kind.NeedsApproval):
		return r.Refusal()
	case worst != nil && worst.hidden:
		return worst.err
	case worst != nil:
		return fmt.Errorf("%s: %w", worst, worst.err)
	case r.stuck():
		return errNoOrder(open.String())
	case open != nil:
		return kind.New(kind.Conflict, open.String()+" "+open.Detail, nil)
	}
	return nil
}
