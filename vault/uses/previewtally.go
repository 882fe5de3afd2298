package uses

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/identity/access"
)

// previewTally adds up past uses for one page of Preview. It checks each use against the grants, to learn which grants allowed it and
// whether the previewed change would refuse it.
type previewTally struct {
	previewQuery
	lines map[UseKind]usage.Tally
	used  map[*fsm.Grant]bool
	// earliest is the time of the earliest counted use, if that use was before Since. Otherwise it is zero.
	earliest time.Time
	// doubtful is set if a rule had a condition that the recorded details of a use could not settle (see access.Verdict.Doubtful).
	doubtful bool
}

func (q previewQuery) newTally() *previewTally {
	return &previewTally{previewQuery: q, lines: map[UseKind]usage.Tally{}, used: map[*fsm.Grant]bool{}}
}

// add counts a client's uses. When a change is being previewed, it counts them only if the change would refuse them.
func (t *previewTally) add(node fsm.NodeID, p access.Past, uses usage.Tally) {
	kind := UseKind{Who: p.Who, Action: p.Action, Key: p.Key, From: p.From, Node: node}
	switch {
	case p.Action.Deed().Grantable():
		before := p.Judge(t.now)
		for _, g := range before.Grants {
			t.used[g] = true
		}
		t.doubtful = t.doubtful || before.Doubtful()
		if t.then != nil {
			after := p.Judge(t.then)
			t.doubtful = t.doubtful || after.Doubtful()
			kind.Node = ""
			kind.Refused = after.NewRefusal(before)
		}
	// An action that cannot be granted is the node's own use of a key, and is skipped. Tang is the exception, because there the node acts
	// for the client at p.From.
	case !p.Action.ServesTang():
		return
	}
	if t.then != nil && kind.Refused == "" {
		return
	}
	sum := t.lines[kind]
	sum.Add(uses)
	t.lines[kind] = sum
	if uses.First.Before(cmp.Or(t.earliest, t.Since)) {
		t.earliest = uses.First
	}
}

// fill writes the totals into a page, the most frequent line first.
func (t *previewTally) fill(page *PreviewPage) {
	for kind, sum := range t.lines {
		page.Lines = append(page.Lines, UseLine{kind, sum.Count, sum.Last})
	}
	slices.SortFunc(page.Lines, func(a, b UseLine) int { return cmp.Compare(b.Count, a.Count) })
	page.Grants = grantIDs(t.used)
	page.CountedSince = t.earliest
}

func grantIDs(grants map[*fsm.Grant]bool) (ids []string) {
	for g := range grants {
		ids = append(ids, g.ID())
	}
	slices.Sort(ids)
	return ids
}
