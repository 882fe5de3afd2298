package reconcile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// New compares a file with a cluster. It writes nothing.
func New(ctx context.Context, c *client.Client, want *File, o Options) (*Plan, error) {
	p := newPlanner(ctx, c, want, o)
	return p, p.plan(ctx)
}

func newPlanner(ctx context.Context, c *client.Client, want *File, o Options) *Plan {
	has := newCluster(ctx, c, o.Host)
	return &Plan{
		Options: o, client: c, want: want, has: has, governs: has.within(want.folders),
		classes: map[string]*vaultpb.Class{}, lifted: names{}, checked: names{}, keepsDeny: names{}, access: newAccess(),
	}
}

func (p *Plan) shown() []*change {
	return slices.DeleteFunc(append([]*change{}, p.changes...), func(c *change) bool { return c.hidden })
}

// Writes reports whether the plan changes anything.
func (p *Plan) Writes() bool {
	return len(p.keys.Steps) > 0 || slices.ContainsFunc(p.changes, func(c *change) bool { return c.Action != keep })
}

// Report is the plan for programs. After Apply it has the results.
type Report struct {
	Items     []*step   `json:"items"`
	Policy    []*change `json:"policy"`
	Unchanged int       `json:"unchanged"`
	// NotCompared is for the result of Omissions.
	NotCompared []Omission `json:"not_compared,omitzero"`
	// Unknown has what the plan needed and the caller may not read.
	Unknown []string `json:"unknown,omitempty"`
}

// Report returns the plan for programs.
func (p *Plan) Report() Report {
	return Report{Items: p.keys.Steps, Policy: p.shown(), Unchanged: p.keys.Unchanged, Unknown: p.has.unknowns()}
}

// Describe returns the plan for people, and whether it changes rights.
func (p *Plan) Describe() (diff, summary string, rights bool) {
	ofKeys, summary, rights := p.keys.Describe()
	var b strings.Builder
	changes, wider, kept := 0, 0, 0
	for _, c := range p.shown() {
		b.WriteString(c.describe())
		if rights = rights || c.rights(); c.Action == keep {
			kept++
		} else if changes++; c.Effect.wider() {
			wider++
		}
	}
	summary = fmt.Sprintf("Policy: %d to change (%d widening access), %d kept though not in the file. %s", changes, wider, kept, summary)
	return b.String() + ofKeys, summary, rights
}

// Apply makes the changes, and says what became of them.
func (p *Plan) Apply(ctx context.Context) error {
	err := p.run(ctx)
	var results []string
	for _, c := range p.shown() {
		if results = append(results, c.Result); c.Detail != "" {
			p.Say("%s: %s", c, c.Detail)
		}
	}
	for _, c := range slices.Backward(p.changes) { // the last hidden change finishes the keys
		if c.hidden {
			if c.err == nil && c.Detail != "" && !c.deferred {
				p.keys.HoldBack(c.Detail)
			}
			break
		}
	}
	return p.keys.SumUp(results, err, p.nextStep(err))
}

func (p *Plan) nextStep(err error) string {
	const approvals = "conclave request list; after the approvals, the same command again"
	switch {
	case err != nil && errors.Is(err, p.Refusal()):
		return kind.Metadata(err)[kind.MetaTry]
	case kind.Of(err) == kind.NeedsApproval:
		return approvals
	case keybatch.StopsAll(err) || kind.Of(err) == kind.BarrierPending || errors.Is(err, context.Canceled):
		return "the same command again: it plans only what is left"
	case p.keys.Awaits() || slices.ContainsFunc(p.changes, func(c *change) bool { return c.Request != "" }):
		return "fix what failed, and see " + approvals
	}
	return "fix what failed, and run the same command again: it plans only what is left"
}
