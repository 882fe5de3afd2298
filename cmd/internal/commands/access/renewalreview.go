package access

import (
	"cmp"
	"context"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// sayStandingOrders tells a reviewer which CAs use someone's rights within a path. An order has no right of its own, so the
// decision on its owner's grants decides it too. A review of a class shows all orders.
func sayStandingOrders(ctx context.Context, e *cli.Env, c *client.Client, path string) {
	scope := cmp.Or(fsm.Scope(path), fsm.Everything)
	_, ofClass := scope.Class()
	turn := func(q *vaultpb.ListIssuersRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListIssuers, &vaultpb.ListIssuersRequest{PageSize: cli.MaxPage}, turn) {
		if err != nil {
			e.Say("warning: the standing orders of CAs cannot be listed: %s", cli.OneLine(err.Error()))
			return
		}
		for _, ca := range page.GetItems() {
			order := ca.GetAutoRenew()
			within := ofClass || scope.Contains(fsm.Scope(ca.GetName())) || scope.Contains(fsm.Scope(order.GetParent()))
			if within && order.GetParent() != "" {
				e.Say("standing order: %s renews itself under %s with the rights of %s; to end it: %s", ca.GetName(),
					order.GetParent(), order.GetOwner(), suggest.Command("conclave ca create %s --auto-renew=false", ca.GetName()))
			}
		}
	}
}
