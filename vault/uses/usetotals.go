package uses

import (
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
)

var errSummaryNeedsKey = fmt.Errorf("%w: a summary is of one key; name it", control.ErrInvalid)

// summaries queries all nodes' usage summaries about the key f.Key. If any node has no summary yet, it returns nil, and the caller should
// read the usage logs instead.
func (u *Evidence) summaries(ctx context.Context, f UseFilter, q usage.Lookup) (nodes []nodeSummary, missing []Unanswered, _ error) {
	if f.Key == "" {
		return nil, nil, errSummaryNeedsKey
	}
	key, err := u.query(f, 0)
	if err != nil {
		return nil, nil, err
	}
	q.KeyIDs, q.Since = []string{key.KeyID}, f.Since
	s := u.plane.State()
	nodes = u.lookup(ctx, s, q)
	for _, g := range u.gaps(s, nodes, f.Since) {
		if g.Cause == usage.GapIndexing {
			return nil, nil, nil
		}
		if g.Node != "" { // a gap without a node is a restore, which is already reported for each node that it removed
			missing = append(missing, g.asUnanswered(s.Cluster().Unaccounted))
		}
	}
	return nodes, missing, nil
}

// totals lists a key's uses as one entry for each node, period and outcome.
func (u *Evidence) totals(ctx context.Context, f UseFilter, limit int) (UsePage, error) {
	if f.Node != "" || f.Principal != "" || len(f.Actions)+len(f.Outcomes) > 0 || !f.Until.IsZero() || f.Reads || f.Version != 0 {
		return UsePage{}, fmt.Errorf("%w: a summary takes no filter but key and since", control.ErrInvalid)
	}
	nodes, missing, err := u.summaries(ctx, f, usage.Lookup{TotalsOf: string(f.Key)})
	if err != nil {
		return UsePage{}, err
	}
	if nodes == nil {
		return u.list(ctx, f, "", limit)
	}
	s := u.plane.State()
	k, _ := s.Key(f.Key)
	out := UsePage{Unanswered: missing, Index: s.Applied()}
	for _, n := range nodes {
		for _, t := range n.Totals {
			e := usage.Entry{Kind: usage.KindUse, KeyID: string(k.ID), Outcome: t.Outcome, Count: t.Count, Since: t.First, Time: t.Last}
			out.Uses = append(out.Uses, Use{n.node.ID, e})
		}
	}
	slices.SortStableFunc(out.Uses, func(a, b Use) int { return a.Time.Compare(b.Time) })
	return out, nil
}
