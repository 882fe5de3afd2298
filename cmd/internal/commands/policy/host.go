package policy

import (
	"cmp"
	"context"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/access"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/commands/keys"
	"github.com/conclave-vault/conclave/cmd/internal/commands/wallet"
	"github.com/conclave-vault/conclave/cmd/internal/reconcile"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	wallets "github.com/conclave-vault/conclave/vault/wallet"
)

// host implements reconcile.Host with the code of the single commands.
type host struct {
	env    *cli.Env
	client *client.Client
}

func (h host) ReadSecret(path string) (string, error) {
	return access.ReadProviderSecret(h.env, path)
}

func (h host) Holders(ctx context.Context) ([]string, error) {
	return impact.Reach{Client: h.client}.Holders(ctx)
}

func (h host) Addresses(ctx context.Context, list string) ([]string, error) {
	return wallet.Addresses(ctx, h.client, list)
}

func (h host) PlanList(ctx context.Context, about wallets.ListChange, addresses []string) (reconcile.ListPlan, error) {
	l, err := wallet.PlanList(ctx, h.client, about, addresses)
	if err != nil {
		return reconcile.ListPlan{}, err
	}
	if l.Skipped != "" {
		h.env.Say("address list %s: %s", about.Name, l.Skipped)
	}
	return reconcile.ListPlan{Exists: l.Exists, Add: l.Add, Remove: l.Remove, Create: l.Create, Tighten: l.Tighten, Loosen: l.Loosen}, nil
}

func (h host) WarnOfClass(ctx context.Context, class string, raised []string) {
	impact.WarnOfClass(ctx, h.env, h.client, class, raised)
}

func (h host) WarnOfBoundary(ctx context.Context, classes []string) {
	h.env.WarnOfBoundary(ctx, h.client, classes...)
}

func (h host) WarnOfKeys(ctx context.Context, narrowed []string) {
	ctx, cancel := context.WithTimeout(ctx, advice.ManyPatience)
	defer cancel()
	var all advice.Dependants
	for _, name := range narrowed {
		one := impact.OfKey(ctx, h.client, name, 0)
		all.Items, all.Err = append(all.Items, one.Items...), cmp.Or(all.Err, one.Err)
	}
	impact.Warn(h.env, all)
}

func (h host) WarnOfUsers(ctx context.Context, label *vaultpb.Label) {
	keys.WarnOfStrangers(ctx, h.env, h.client, []*vaultpb.Label{label})
}

func (h host) WarnOfEmptyPath(ctx context.Context, path string) {
	impact.Reach{Env: h.env, Client: h.client}.DeniedKeys(ctx, path)
}

func (h host) WarnStillAdmitted(key string, still []*vaultpb.StillAdmitted) {
	keys.WarnStillAdmitted(h.env, key, still)
}
