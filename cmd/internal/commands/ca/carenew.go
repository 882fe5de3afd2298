package ca

import (
	"cmp"
	"context"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// onlyOrders reports whether the command gives or ends the standing order of an existing CA, and creates nothing.
func (n *newIssuer) onlyOrders() bool {
	creating := []string{
		"subject", "path-length", "permit", "exclude", "usage", "policy", "issues", "algorithm", "class", "parent", "request",
		"publish", "again", "publish-before",
	}
	return n.given("auto-renew") && !slices.ContainsFunc(creating, n.given)
}

// order gives or ends the standing order, and shows the CA.
func (n *newIssuer) order(ctx context.Context, e *cli.Env, c *client.Client, requestID string) error {
	name := n.key.GetName()
	if !n.autoRenew && n.given("life") {
		return cli.BadArgument("--life has no effect when you end the order", "")
	}
	reply, err := c.SetIssuer(ctx, &vaultpb.SetIssuerRequest{
		RequestId: requestID, Name: name, AutoRenew: &n.autoRenew, RenewalLife: n.orderLife,
	})
	if err != nil {
		return err
	}
	if obstacle := reply.GetIssuer().GetAutoRenew().GetObstacle(); obstacle != "" {
		e.Say("warning: %s cannot renew itself: %s", name, obstacle)
	}
	if n.autoRenew && n.given("auto-renew") {
		defer e.Say("each renewal has a new key, subject and CRL, so relying parties must trust the root, and those that read CRLs "+
			"from a file must fetch this one daily: %s", crlSource(reply.GetIssuer()))
	}
	return e.Show(reply, nil)
}

// installAndOrder installs a certificate, and then gives the standing order for it.
func (n *newIssuer) installAndOrder(ctx context.Context, e *cli.Env, c *client.Client, set *vaultpb.SetIssuerRequest) error {
	reply, err := c.SetIssuer(ctx, set)
	if err != nil {
		return err
	}
	defer sayInstalled(e, set, reply.GetIssuer())
	n.created = false
	if err = n.order(ctx, e, c, ""); err != nil {
		e.Say("%s has its certificate, but does not renew itself yet; to continue: %s", set.GetName(),
			suggest.Command("conclave ca create %s --auto-renew", set.GetName()))
	}
	return err
}

// inheritOrder gives a CA's standing order again in the caller's name, because a new certificate ends it.
func (n *newIssuer) inheritOrder(e *cli.Env, had *vaultpb.IssuerRenewal) {
	if had == nil || n.certificate.GetName() == n.key.GetName() { // a root or a request
		return
	}
	n.orderLife = cmp.Or(n.orderLife, had.GetLife())
	if !n.given("auto-renew") {
		n.autoRenew = true
		e.Say("--auto-renew stays, and uses your rights from now on; to end it, pass --auto-renew=false")
	}
}
