package impact

import (
	"context"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// StoppedRenewals warns of the CAs that no longer renew themselves, because one of these deny rules applies to the owner of their order.
func (r Reach) StoppedRenewals(ctx context.Context, denyIDs []string) {
	if len(denyIDs) == 0 {
		return
	}
	next := func(q *vaultpb.ListIssuersRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, r.Client.ListIssuers, &vaultpb.ListIssuersRequest{PageSize: cli.MaxPage}, next) {
		if err != nil {
			r.Env.Say("warning: cannot determine whether this stops the renewal of a CA: %s", cli.OneLine(err.Error()))
			return
		}
		for _, ca := range page.GetItems() {
			if order := ca.GetAutoRenew(); order.GetParent() != "" && r.stopsRenewal(ctx, ca, denyIDs) {
				r.Env.Say("warning: %s no longer renews itself, because a new deny rule applies to the owner of its order, %s; "+
					"have another identity take the order over: %s",
					ca.GetName(), order.GetOwner(), suggest.Command("conclave ca create %s --auto-renew", ca.GetName()))
			}
		}
	}
}

// stopsRenewal asks about the rights that a renewal uses. The order's obstacle alone would not do, because it may have another
// cause, and is empty while a successor waits.
func (r Reach) stopsRenewal(ctx context.Context, ca *vaultpb.Issuer, denyIDs []string) bool {
	order := ca.GetAutoRenew()
	for _, q := range []*vaultpb.ExplainRequest{
		{As: order.GetOwner(), Action: string(fsm.OpIssueCA), Path: order.GetParent()},
		{As: order.GetOwner(), Action: string(fsm.OpIssueCA), Path: ca.GetName()},
		{As: order.GetOwner(), Action: string(fsm.ActionOf(fsm.RotateKey{})), Path: ca.GetName()},
		{As: order.GetOwner(), Action: string(fsm.ActionOf(fsm.SetIssuer{})), Path: ca.GetName()},
		{As: order.GetOwner(), Action: string(fsm.ActionAutoRenew), Path: ca.GetName()},
	} {
		answer, _ := r.Client.Explain(ctx, q) // a caller who may not ask about a path has not denied anything on it
		reasons := strings.Join(answer.GetReasons(), "\n")
		named := slices.ContainsFunc(denyIDs, func(id string) bool { return strings.Contains(reasons, id) })
		// A rule for some networks also stops a renewal, although it may not apply to the address of this question.
		if named && (!answer.GetAllowed() || order.GetObstacle() != "") {
			return true
		}
	}
	return false
}
