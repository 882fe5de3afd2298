package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/transport/kind"
)

// runner makes the changes of a plan. Within a stage they keep the plan's order, except that a change follows those that it needs.
type runner struct {
	changes   []*change
	providers map[string][]*change
	stopped   error // that every further write would meet
}

// run widens nothing while a restriction has failed or waits for approval. The one exception is a widening that the cluster demands
// before it accepts a restriction, such as the new approver of a larger quorum.
func run(ctx context.Context, changes []*change) error {
	r := runner{changes: changes, providers: map[string][]*change{}}
	for _, c := range changes {
		for _, what := range c.provides {
			r.providers[what] = append(r.providers[what], c)
		}
	}
	r.stage(ctx, false, restricts)
	holds := r.first(func(c *change) bool { return c.Effect == restricts && c.err != nil })
	for _, effects := range [][]effect{{restricts}, {mixed}, {neutral, widens}} {
		if holds != nil {
			break
		}
		r.stage(ctx, true, effects...)
		holds = r.first(func(c *change) bool { return c.Effect == effects[0] && c.Action != keep && c.Result != keybatch.Done })
	}
	for _, c := range changes {
		if c.Result == keybatch.Open && c.Detail == "" && holds != nil {
			c.Detail = "held back until " + holds.String() + " is in force"
		}
	}
	return r.outcome()
}

func (r *runner) first(match func(*change) bool) *change {
	if i := slices.IndexFunc(r.changes, match); i >= 0 {
		return r.changes[i]
	}
	return nil
}

func (r *runner) stage(ctx context.Context, mayWiden bool, effects ...effect) {
	for _, c := range r.changes {
		if slices.Contains(effects, c.Effect) {
			r.attempt(ctx, c, mayWiden)
		}
	}
}

func (r *runner) attempt(ctx context.Context, c *change, mayWiden bool) {
	if c.Action == keep || c.tried || c.busy || c.Effect.wider() && !mayWiden {
		return
	}
	c.busy = true
	defer func() { c.busy = false }()
	var awaited *change
	for _, what := range c.needs {
		for _, other := range r.providers[what] {
			if r.attempt(ctx, other, mayWiden); other.Result != keybatch.Done && !other.busy {
				awaited = cmp.Or(awaited, other)
			}
		}
	}
	if r.stopped = cmp.Or(r.stopped, keybatch.Interrupted(ctx)); r.stopped != nil {
		return
	}
	// What does not widen is tried anyway. The cluster often accepts it, as it does a deny for a group whose new member is not approved yet.
	var err error
	if awaited == nil || !c.Effect.wider() {
		err = c.write(ctx)
	}
	if refused := kind.Of(err); awaited != nil && (c.Effect.wider() || refused == kind.NotFound || refused == kind.Conflict) {
		c.Detail = "waits for " + awaited.String()
		return
	}
	r.record(c, err)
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
	case worst != nil && worst.hidden:
		return worst.err
	case worst != nil:
		return fmt.Errorf("%s: %w", worst, worst.err)
	case open != nil:
		return kind.New(kind.Conflict, open.String()+" "+open.Detail, nil)
	}
	return nil
}
