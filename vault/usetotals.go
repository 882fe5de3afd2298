package vault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
)

// exactRecords is how many records of each log are read so that counts begin exactly at the time that was asked for.
const exactRecords = 10_000

// summaries asks the nodes about a filter's key. It returns no nodes if the logs know more, because a node has no summary yet.
func (u *Uses) summaries(ctx context.Context, f UseFilter, q usage.Lookup) (nodes []nodeSummary, missing []Unanswered, _ error) {
	if f.Key == "" {
		return nil, nil, fmt.Errorf("%w: a summary is of one key; name it", control.ErrInvalid)
	}
	key, err := u.query(f, 0)
	if err != nil {
		return nil, nil, err
	}
	q.KeyIDs, q.Since = []string{key.KeyID}, f.Since
	s := u.plane.State()
	nodes = u.lookup(ctx, s, q)
	for _, g := range u.gaps(s, nodes, f.Since) {
		if g.Cause == usage.GapIndexing || errors.Is(g.Err, errNoSummary) {
			return nil, nil, nil
		}
		if g.Node != "" { // a restore also shows as the nodes that it removed
			missing = append(missing, g.unanswered(s.Cluster().Unaccounted))
		}
	}
	return nodes, missing, nil
}

// totals lists a key's uses as one entry for each node, period and outcome.
func (u *Uses) totals(ctx context.Context, f UseFilter, limit int) (UsePage, error) {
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

// sumUp answers Replay from the summaries. It calls fromLogs if a node has none, or if that is cheap and gives a more exact answer.
func (u *Uses) sumUp(ctx context.Context, f UseFilter, fromLogs func() (Replayed, error)) (Replayed, error) {
	nodes, missing, err := u.summaries(ctx, f, usage.Lookup{})
	if err != nil {
		return Replayed{}, err
	}
	if nodes == nil {
		return fromLogs()
	}
	var counted usage.Tally
	lines, short := map[UseKind]UseLine{}, len(missing) == 0
	for _, n := range nodes {
		var overflow usage.Tally
		for _, l := range n.Lines {
			kind := UseKind{Who: fsm.Actor(l.Source.Principal), Action: fsm.Action(l.Source.Action), Key: f.Key}
			kind.From, kind.Node = hostOf(l.Source), n.node.ID
			switch {
			case l.Source.Outcome == usage.Public, f.Version != 0 && f.Version != l.Of.Version:
			case l.Source.Overflow():
				overflow.Add(l.Recent)
			case kind.Action.Deed().Grantable(), kind.Action.ServesTang():
				sum := usage.Tally{Count: lines[kind].Count, Last: lines[kind].Last}
				sum.Add(l.Recent)
				counted.Add(l.Recent)
				lines[kind] = UseLine{kind, sum.Count, sum.Last}
			}
		}
		if short = short && n.Records <= exactRecords; overflow.Count > 0 {
			missing = append(missing, Unanswered{n.node.ID, fmt.Errorf("its summary has no room for the callers of %d more uses, "+
				"the last on %s; conclave usage list names them", overflow.Count, overflow.Last.Format(time.RFC3339))})
		}
	}
	out := Replayed{Lines: byFrequency(lines), Unanswered: missing, Index: u.plane.State().Applied()}
	if counted.First.Before(f.Since) {
		out.CountedSince = counted.First
	}
	if short && (!out.CountedSince.IsZero() || len(missing) > 0) {
		if exact, err := fromLogs(); err == nil && len(exact.Unanswered) == 0 && exact.Next == "" {
			return exact, nil
		}
	}
	return out, nil
}

func byFrequency(lines map[UseKind]UseLine) []UseLine {
	return slices.SortedFunc(maps.Values(lines), func(a, b UseLine) int { return cmp.Compare(b.Count, a.Count) })
}
