package uses

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/identity/access"
)

// previewTally judges uses, and adds them up for one page of Preview.
type previewTally struct {
	previewQuery
	lines    map[UseKind]usage.Tally
	used     map[*fsm.Grant]bool
	earliest time.Time // of the counted uses, if that is before Since
	doubtful bool      // see access.Verdict.Doubtful
}

func (q previewQuery) newTally() *previewTally {
	return &previewTally{previewQuery: q, lines: map[UseKind]usage.Tally{}, used: map[*fsm.Grant]bool{}}
}

// add counts a client's uses. If a change is tried, it counts them only if the change would refuse them.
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
	case !p.Action.ServesTang(): // a node serves Tang for the client at this address; its other uses are its own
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
