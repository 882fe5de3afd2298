package reconcile

import (
	"context"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// WaitingDenies describes the changes that only forbid something, and are not in force yet.
func (p *Plan) WaitingDenies() (all []string) {
	for _, c := range p.changes {
		if c.denies != "" && c.Result != keybatch.Done {
			all = append(all, document.OneLine(c.denies))
		}
	}
	return all
}

// AddedDenies returns the IDs of the deny rules that the plan has added.
func (p *Plan) AddedDenies() (ids []string) {
	for _, c := range p.changes {
		if c.Kind == ofDeny && c.denies != "" && c.Result == keybatch.Done {
			ids = append(ids, c.Name)
		}
	}
	return ids
}

// ApplyOnlyDenies makes the waiting denies of a plan that InUse stops. It always returns an error, because the rest of the
// file is not applied.
func (p *Plan) ApplyOnlyDenies(ctx context.Context) error {
	// A deny may name a new group or class. Creating those changes nobody's access.
	r := newRunner(p, slices.DeleteFunc(slices.Clone(p.changes), func(c *change) bool {
		return c.Effect != neutral || c.LastUse != nil || (c.Kind != ofGroup && (c.Kind != ofClass || c.Action != create))
	}))
	r.stage(ctx, false, func(c *change) bool { return c.denies != "" })
	done := 0
	for _, c := range p.shown() {
		if c.deferred && c.Detail == "" {
			c.Detail = waitsForOthers
		}
		if c.Result == keybatch.Done {
			done++
			p.Say("%s: done", c)
		} else if c.Detail != "" {
			p.Say("%s: %s", c, c.Detail)
		}
	}
	return p.inUse("--apply-denies made " + plain.Count(done, "change") + ", and nothing else was done")
}
