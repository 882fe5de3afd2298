package uses

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
)

// previewPages bounds the pages of the usage logs that one call of Preview reads.
const previewPages = 50

// previewLogs builds one page of Preview from the nodes' usage logs, without their summaries.
func (u *Evidence) previewLogs(ctx context.Context, q previewQuery, token string) (PreviewPage, error) {
	tally := q.newTally()
	page, err := u.readLogs(ctx, tally, token)
	tally.fill(&page)
	return page, err
}

// tallyWholeLogs counts the uses in the nodes' usage logs for the queried period. It returns nil if it could not read every record.
func (u *Evidence) tallyWholeLogs(ctx context.Context, q previewQuery) *previewTally {
	tally := q.newTally()
	if page, err := u.readLogs(ctx, tally, ""); err != nil || page.Next != "" || len(page.Unanswered) > 0 {
		return nil
	}
	return tally
}

// readLogs reads the nodes' usage logs from the position in token, and counts the uses in t. The returned page holds no uses. It has only
// Unanswered, which lists the nodes whose records are missing, and Next, which is the token with which to continue.
func (u *Evidence) readLogs(ctx context.Context, t *previewTally, token string) (PreviewPage, error) {
	f := t.UseFilter
	f.Outcomes = []usage.Outcome{usage.Done, usage.NotVerified}
	out := PreviewPage{Next: token}
	for range previewPages {
		page, err := u.list(ctx, f, out.Next, control.MaxPage)
		if err != nil {
			return out, err
		}
		out.Unanswered = appendMissingUses(out.Unanswered, page)
		out.Next = page.Next
		for _, use := range page.Uses {
			// Records that are not about a single key are skipped here. appendMissingUses has reported those that stand for missing uses.
			ofOneKey := use.Kind == usage.KindUse && use.KeyID != ""
			wanted := slices.Contains(f.Outcomes, use.Outcome) && strings.HasPrefix(use.Key, f.Prefix)
			if ofOneKey && wanted && t.sees(t.now.OfKey(fsm.KeyName(use.Key))) {
				t.add(use.Node, use.asPastCall(), usage.Tally{Count: use.Uses(), First: use.Time, Last: use.Time})
			}
		}
		if out.Next == "" || len(t.lines) >= previewLines {
			break
		}
	}
	return out, nil
}

func (use Use) asPastCall() access.Past {
	from, _ := netip.ParseAddrPort(use.Address) // a node's own uses have no address
	return access.Past{
		Call: policy.Call{From: from.Addr().Unmap().WithZone(""), At: fsm.TimeOf(use.Time)},
		Who:  fsm.Actor(use.Principal), Action: fsm.Action(use.Action), Key: fsm.KeyName(use.Key),
		Factor: strings.Contains(use.Factors, policy.FactorSecond), FactorKnown: true,
	}
}

// appendMissingUses appends to all the nodes whose uses are missing from a page of the usage logs, because a node did not answer or could
// not record them. Without this, a right that was used while a log was full would appear unused.
func appendMissingUses(all []Unanswered, page UsePage) []Unanswered {
	more := page.Unanswered
	for _, use := range page.Uses {
		if use.Kind == usage.KindGap || use.Kind == usage.KindLost || use.Count != 0 && use.KeyID == "" {
			more = append(more, Unanswered{use.Node, errHole})
		}
	}
	for _, u := range more {
		if !slices.ContainsFunc(all, func(had Unanswered) bool { return had.Node == u.Node && had.Err.Error() == u.Err.Error() }) {
			all = append(all, u)
		}
	}
	return all
}

var errHole = errors.New("some were not recorded, because its usage log or its disk was full; conclave usage list says when")
