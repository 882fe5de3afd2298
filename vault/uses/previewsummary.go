package uses

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/identity/access"
)

// exactRecords is the most records that a usage log may have for Preview to read it in full. Preview reads short logs to get details that
// the usage summaries lack.
const exactRecords = 10_000

// nodeLine is one line of a usage summary, together with the node that the summary belongs to.
type nodeLine struct {
	node fsm.NodeID
	*usage.Line
}

// previewSummaries builds one page of Preview from the nodes' usage summaries. It turns to the usage logs if a requested summary is
// missing, or if the logs are short and can give a more exact result.
func (u *Evidence) previewSummaries(ctx context.Context, q previewQuery, token string) (PreviewPage, error) {
	at, err := readKeyCursor(token)
	if err != nil {
		return PreviewPage{}, err
	}
	keys, more := q.keys(at)
	lookup := usage.Lookup{Since: q.Since}
	for _, k := range keys {
		lookup.KeyIDs = append(lookup.KeyIDs, string(k.id))
	}
	nodes := u.lookup(ctx, q.now, lookup)
	gaps := u.previewGaps(q, nodes)
	if q.Summary && slices.ContainsFunc(gaps, PreviewGap.lacksSummary) {
		return u.previewLogs(ctx, q, "")
	}

	page := PreviewPage{FromSummary: true}
	lines := q.linesByKey(nodes)
	tally := q.newTally()
	full := func() bool { return len(tally.lines)+len(page.Gaps) >= previewLines }
	done := 0
	for ; done < len(keys) && !full(); done++ {
		page.Gaps = append(page.Gaps, tally.addKey(keys[done], lines[keys[done].id])...)
	}
	more = more || done < len(keys)
	keys = keys[:done]
	if more {
		page.Next = tokenAfter(keys, full())
	}
	page.Gaps = slices.Concat(gaps, page.Gaps)

	if token == "" && page.Next == "" && tally.shouldReadLogs(nodes, page.Gaps) {
		if exact := u.tallyWholeLogs(ctx, q); exact != nil {
			tally = exact
			page.Gaps = gapsLeftAfterLogs(page.Gaps)
			for _, k := range keys {
				public := slices.DeleteFunc(lines[k.id], func(l nodeLine) bool { return l.Source.Outcome != usage.Public })
				page.Gaps = append(page.Gaps, tally.addKey(k, public)...)
			}
		}
	}
	tally.fill(&page)
	q.assessGaps(&page, keys)
	return page, ctx.Err()
}

func (q previewQuery) linesByKey(nodes []nodeSummary) map[fsm.KeyID][]nodeLine {
	byKey := map[fsm.KeyID][]nodeLine{}
	for _, n := range nodes {
		for i, l := range n.Lines {
			served := l.Source.Outcome == usage.Done || l.Source.Outcome == usage.NotVerified
			public := l.Source.Outcome == usage.Public && !q.Summary
			if (served || public) && (q.Version == 0 || q.Version == l.Of.Version) {
				id := fsm.KeyID(l.Of.KeyID)
				byKey[id] = append(byKey[id], nodeLine{n.node.ID, &n.Lines[i]})
			}
		}
	}
	return byKey
}

// addKey adds a key's lines from the usage summaries to the tally. If a node's summary had no room to name some of the callers, addKey
// returns a gap for that node.
func (t *previewTally) addKey(k previewKey, lines []nodeLine) (gaps []PreviewGap) {
	unnamed := map[fsm.NodeID]usage.Tally{}
	for _, l := range lines {
		if l.Source.Overflow() {
			sum := unnamed[l.node]
			sum.Add(l.Recent)
			unnamed[l.node] = sum
			continue
		}
		p := access.Past{Who: fsm.Actor(l.Source.Principal), Action: fsm.Action(l.Source.Action), Key: k.name}
		p.From = hostOf(l.Source)
		// A rule can be limited to certain hours, with a precision of one minute. The time of these uses can therefore be checked only if
		// they all fell in the same minute.
		if l.Recent.First.Truncate(time.Minute).Equal(l.Recent.Last.Truncate(time.Minute)) {
			p.At = fsm.TimeOf(l.Recent.Last)
		}
		t.add(l.node, p, l.Recent)
	}
	for node, sum := range unnamed {
		gap := usage.Gap{Cause: gapOverflow, From: sum.First, To: sum.Last}
		gaps = append(gaps, PreviewGap{UseGap{Node: node, Gap: gap}, k.name, sum.Count})
	}
	return gaps
}

// shouldReadLogs reports whether it is worth reading the usage logs in addition to the summaries. That is so if the summaries gave an
// inexact result, and all logs are reachable and short.
func (t *previewTally) shouldReadLogs(nodes []nodeSummary, gaps []PreviewGap) bool {
	slow := func(n nodeSummary) bool { return n.Records > exactRecords || n.err != nil }
	inexact := t.doubtful || !t.earliest.IsZero() || slices.ContainsFunc(gaps, PreviewGap.isOnlyInSummary)
	return inexact && !slices.ContainsFunc(nodes, slow)
}
