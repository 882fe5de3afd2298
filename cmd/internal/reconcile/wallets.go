package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	wallets "github.com/conclave-vault/conclave/vault/wallet"
)

func (p *Plan) planLists(ctx context.Context) error {
	for _, want := range p.want.lists {
		l, err := p.Host.PlanList(ctx, want.about(p.Reason), want.Addresses)
		if err != nil {
			return fmt.Errorf("address list %s: %w", want.Name, err)
		}
		name, denies := want.Name, want.Kind == wallets.DenyList
		loosen := func(ctx context.Context, addresses []string) error {
			return p.send(ctx, func(reason string) error { return l.Loosen(ctx, addresses, reason) })
		}
		adding, removing := loosen, l.Tighten
		if denies {
			adding, removing = removing, adding
		}
		add := func(ctx context.Context) error { return adding(ctx, l.Add) }
		switch {
		case !l.Exists: // no wallet uses it yet
			if len(l.Add) == 0 {
				add = l.Create
			}
			c := p.add(ofList, name, create, neutral, add).note("kind", strings.TrimSpace(want.Kind+" "+want.Chain+" "+want.Network))
			if c.provide(subject(ofList, name)); len(l.Add) > 0 {
				c.note("addresses", "add "+someOf(l.Add))
			}
		case len(l.Add) > 0:
			p.add(ofList, name, update, effectOf(denies, !denies), add).note("addresses", "add "+someOf(l.Add)).provide(subject(ofList, name))
		}
		if len(l.Remove) == 0 {
			continue
		}
		var c *change
		if write := func(ctx context.Context) error { return removing(ctx, l.Remove) }; denies {
			c = p.extraDenial(ofList, name, "addresses", someOf(l.Remove), name, write)
		} else {
			c = p.extra(ofList, name, "addresses", someOf(l.Remove), restricts, write).removesAccess("see the wallets' history")
		}
		if c.Action != keep {
			c.Action = update
		}
	}
	return nil
}

// pruneLists relies on the cluster, which deletes only a list that no wallet uses.
func (p *Plan) pruneLists(context.Context) error {
	if p.want.lists == nil {
		return nil
	}
	all, err := p.governs.lists()
	for _, have := range all {
		name := have.GetName()
		if slices.ContainsFunc(p.want.lists, func(l listSpec) bool { return l.Name == name }) {
			continue
		}
		write := func(ctx context.Context) error {
			return errOf(p.client.ChangeAddressList(ctx, &vaultpb.ChangeAddressListRequest{Name: name, Delete: true, Reason: p.Reason}))
		}
		what, users := fmt.Sprintf("the %s list of %d addresses", have.GetKind(), have.GetCount()), subjects(ofWallet, have.GetWallets())
		if have.GetKind() == wallets.DenyList {
			p.extraDenial(ofList, name, "list", what, name, write).need(users...)
		} else {
			p.extra(ofList, name, "list", what, neutral, write).need(users...)
		}
	}
	return err
}

// planWallets never removes anything but what new rules leave out: a wallet is a key, and cannot be without rules.
func (p *Plan) planWallets(context.Context) error {
	if len(p.want.wallets) == 0 {
		return nil
	}
	all, err := p.has.wallets()
	if err != nil {
		return err
	}
	for _, want := range p.want.wallets {
		name := want.GetName()
		if have := named(all, name); have != nil {
			if err := p.setRules(have, want); err != nil {
				return invalid(ofWallet, name, err)
			}
		} else if p.keys.Missing[name] == nil {
			p.byHand(ofWallet, name, kind.New(kind.Conflict, "apply cannot create a wallet: run conclave wallet create first", nil))
		}
	}
	return nil
}

func (p *Plan) setRules(have *vaultpb.Wallet, want *vaultpb.SetWalletRulesRequest) error {
	was, err := api.NormalRules(have, have.GetRules())
	if err != nil {
		return err
	}
	is, err := api.NormalRules(have, want.GetRules())
	if err != nil {
		return err
	}
	chain := fsm.Family(have.GetChain())
	lines := is.Difference(&was, chain)
	if len(lines) == 0 {
		return nil
	}
	for _, list := range was.DenyLists {
		if !slices.Contains(is.DenyLists, list) && !p.lifts(list) {
			return fmt.Errorf("its rules would lose the deny list %s: add it to deny_lists, or pass --lift %[1]s", list)
		}
	}
	var approvers []string
	if is.Approvers.Group != "" {
		approvers = []string{is.Approvers.Group}
	}
	needs, err := p.needsOf(approvers)
	if err != nil {
		return err
	}
	lists := slices.Clone(is.DenyLists)
	for _, c := range is.Chains {
		for _, l := range c.Limits {
			lists = append(lists, l.AllowLists...)
		}
	}
	why := is.WhyLooser(&was, chain)
	e := effectOf(why == "" || was.WhyLooser(&is, chain) != "", why != "")
	c := p.add(ofWallet, have.GetName(), update, e, p.sends(func(ctx context.Context, reason string) error {
		want.Reason = reason
		return errOf(p.client.SetWalletRules(ctx, want))
	})).need(needs...).need(subjects(ofList, lists)...).provide(subject(ofWallet, have.GetName()), subject(ofApprovers, was.Approvers.Group))
	for _, line := range lines {
		c.note("rules", line).Changes[len(c.Changes)-1].Widens = false
	}
	if why != "" {
		c.note("needs its approvers", why)
	}
	return nil
}
