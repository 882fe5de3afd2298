package advice

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// lifetimes names the periods of a class that bring a destruction closer the shorter they are.
func lifetimes() (names []string) {
	for c := range fsm.Controls() {
		if c.IsPeriod() && c.HasAny(fsm.DestroysVersions) {
			names = append(names, c.Name)
		}
	}
	return names
}

// classPeriod reads a control that is a period. The API's field has the control's name.
func classPeriod(c *vaultpb.Class, control string) time.Duration {
	m := c.ProtoReflect()
	field := m.Descriptor().Fields().ByTextName(control)
	return m.Get(field).Message().Interface().(*durationpb.Duration).AsDuration()
}

// ShortLifetimes warns of lifetimes under a day, because someone who writes 84m may mean seven years.
func ShortLifetimes(c *vaultpb.Class) (all []string) {
	for _, name := range lifetimes() {
		if d := classPeriod(c, name); d > 0 && d < 24*time.Hour {
			all = append(all, quote.Line("warning: the "+name+" of class "+c.GetName()+" is only "+plain.Duration(d)+
				"; the unit m means minutes, so write months as days (90d) or years (7y)"))
		}
	}
	return all
}

// ShortenedLifetimes names the lifetimes that a change of a class sets or shortens.
func ShortenedLifetimes(was, is *vaultpb.Class) (controls []string) {
	for _, name := range lifetimes() {
		before, after := classPeriod(was, name), classPeriod(is, name)
		if after != 0 && (before == 0 || after < before) {
			controls = append(controls, name)
		}
	}
	return controls
}

// Rules is what DestroyNeedsApproval and MoveUnderSignOff read.
type Rules interface {
	ListGrants(context.Context, *vaultpb.ListGrantsRequest, ...grpc.CallOption) (*vaultpb.ListGrantsReply, error)
	ListApprovals(context.Context, *vaultpb.ListApprovalsRequest, ...grpc.CallOption) (*vaultpb.ListApprovalsReply, error)
}

// DestroyNeedsApproval reports whether the cluster, or one of the classes, is known to have an approval rule for destructions.
func DestroyNeedsApproval(ctx context.Context, c Rules, classes ...string) bool {
	rules, _ := c.ListApprovals(ctx, &vaultpb.ListApprovalsRequest{})
	return slices.ContainsFunc(rules.GetItems(), func(r *vaultpb.ApprovalRule) bool {
		applies := r.GetClass() == "" || slices.Contains(classes, r.GetClass())
		return applies && r.GetOperation() == fsm.ActionDestroy.Deed().Approval && r.GetQuorum() > 0
	})
}

// GivesSignOff reports whether a grant lets its holder sign off every key of a class.
func GivesSignOff(g *vaultpb.Grant, class string) bool {
	rule := fsm.Rule{Actions: g.GetActions()}
	return !g.GetDeny() && fsm.Scope(g.GetPath()) == fsm.ScopeOfClass(class) && rule.Names(fsm.ActionSignOff.Deed())
}

// MoveUnderSignOff explains that a move from some classes to another needs the approvals to destroy. It returns "" if it does not,
// or if the caller may not read the rules. It is only a preview: the cluster decides.
func MoveUnderSignOff(ctx context.Context, c Rules, to string, from ...string) string {
	if !DestroyNeedsApproval(ctx, c, append([]string{to}, from...)...) {
		return ""
	}
	next := func(q *vaultpb.ListGrantsRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListGrants, &vaultpb.ListGrantsRequest{Path: string(fsm.ScopeOfClass(to))}, next) {
		if err != nil {
			return ""
		}
		if slices.ContainsFunc(page.GetItems(), func(g *vaultpb.Grant) bool { return GivesSignOff(g, to) }) {
			return "class " + to + " has a grant of sign-off, so a move into it needs the approvals to destroy the key"
		}
	}
	return ""
}
