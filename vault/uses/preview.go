package uses

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// previewLines is the number of lines at which a page of Preview is full. A page never ends in the middle of a key's summary,
// so it can be somewhat longer.
const previewLines = 2000

// PreviewPage is one page of the result of Preview, which sums up past key uses.
type PreviewPage struct {
	Lines      []UseLine
	Grants     []string  // ids of the grants that allowed a use, or may have
	Needs      fsm.Needs // what the previewed change needs before it can be executed
	Unanswered []Unanswered
	Next       string // the token of the next page; empty on the last page
	Index      uint64
	// CountedSince is set if the counts include uses from before the requested time. It is the time of the earliest such use.
	CountedSince time.Time

	// FromSummary is true if the page was built from the nodes' usage summaries. If it was built from the usage logs alone, Gaps and
	// UnknownGrants are not filled in from the nodes' answers.
	FromSummary   bool
	Gaps          []PreviewGap
	UnknownGrants []string // ids of the grants that may have been used without a record
}

// previewQuery holds the parameters of a call of Preview, and what its caller is allowed to see.
type previewQuery struct {
	UseFilter
	now     *fsm.State
	then    *fsm.State  // the state after the previewed change; nil if there is no change
	changed []fsm.Scope // if not empty, the change affects only the keys in these scopes
	sees    func(fsm.Resource) bool
}

// UseLine counts uses that differ only in their time.
type UseLine struct {
	UseKind
	Count uint64
	Last  time.Time
}

// UseKind groups uses by who performed which action with which key, from which address and on which node.
type UseKind struct {
	Who     fsm.Actor
	Action  fsm.Action
	Key     fsm.KeyName
	From    netip.Addr
	Node    fsm.NodeID
	Refused string // why the previewed change would have refused these uses
}

// Preview sums up past key uses, and implements the RPC ReplayUses. If change is not nil, Preview applies that change to a copy of the
// state. It then counts only the uses that are allowed now but would be refused after the change. A caller whose rights cover only one path
// sees only the keys under that path.
func (u *Evidence) Preview(
	ctx context.Context, c policy.Principal, f UseFilter, change func(*fsm.State) (fsm.Command, error), token string,
) (out PreviewPage, err error) {
	now, err := u.plane.CurrentFor(ctx, c, fsm.ListGrants, fsm.Resource{})
	if err != nil {
		return out, err
	}
	var cmd fsm.Command
	if change != nil {
		if cmd, err = change(now); err != nil {
			return out, err
		}
	}
	q := previewQuery{UseFilter: f, now: now}
	if err := q.authorize(c, cmd); err != nil {
		return out, err
	}
	var needs fsm.Needs
	if cmd != nil {
		q.Summary = false
		if q.then, needs, err = u.plane.Try(ctx, now, c, cmd); err != nil {
			return out, err
		}
	}
	if _, ofGrants := cmd.(fsm.ChangeGrants); ofGrants {
		q.changed = now.Concerned(cmd).Scopes
	}
	policy.Note(ctx, fsm.ReadUses)
	if q.Summary && f.Key == "" {
		return out, errSummaryNeedsKey
	}
	if f.Key != "" && f.Prefix != "" {
		return out, fmt.Errorf("%w: give either a key or a prefix", control.ErrInvalid)
	}
	if _, err := u.query(f, 0); err != nil {
		return out, err
	}
	if token == "" || strings.HasPrefix(token, keyTokenPrefix) {
		out, err = u.previewSummaries(ctx, q, token)
	} else {
		out, err = u.previewLogs(ctx, q, token)
	}
	if q.reader != nil && f.Key == "" && token == "" {
		usesReader{now, c}.markHidden(&out, f.Prefix)
	}
	out.Needs = needs
	out.Index = now.Applied()
	return out, err
}

// authorize checks that the caller may run this preview, and sets q.sees to select the keys whose uses they may see. cmd is the
// change to preview, or nil.
func (q *previewQuery) authorize(c policy.Principal, cmd fsm.Command) error {
	refusal := policy.Authorize(q.now, c, fsm.ReadUses, fsm.Resource{})
	_, ofGrants := cmd.(fsm.ChangeGrants)
	q.sees = func(on fsm.Resource) bool {
		on = fsm.Resource{Name: on.Name, Key: on.Key, Scopes: on.Scopes}
		may := func(a fsm.Action) bool { return policy.Authorize(q.now, c, a, on) == nil }
		return refusal == nil || may(fsm.ReadGrants) || (ofGrants && may(fsm.ActionGrant))
	}
	seesKey := q.sees(q.now.OfKey(q.Key))
	switch {
	case cmd == nil && seesKey:
		return nil
	case cmd == nil:
		reader := usesReader{q.now, c}
		q.reader = &c
		q.sees = reader.canSee
		return reader.authorize(q.Key, refusal)
	case q.sees(q.now.Concerned(cmd)) && (q.Key == "" || seesKey):
		return nil
	}
	return fmt.Errorf("%w; to preview a change, a grant of %s on its path is enough", refusal, fsm.ReadGrants)
}
