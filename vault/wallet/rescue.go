package wallet

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// SetRescue opens or closes a wallet's rescue, and returns when no node signs under an earlier one.
func (k *Keeper) SetRescue(ctx context.Context, c policy.Principal, id fsm.RequestID, set fsm.SetRescue) (Wallet, error) {
	policy.Note(ctx, fsm.ActionOf(set))
	s, err := k.plane.Current(ctx)
	if err != nil {
		return Wallet{}, err
	}
	w, err := find(s, c, fsm.ActionOf(set), set.Name)
	if err == nil && set.Plan != nil {
		set.Plan, err = w.complete(*set.Plan)
	}
	if err != nil {
		return w, err
	}
	return k.Order(ctx, c, id, set)
}

// complete adds what a plan may leave out, and spells its name and addresses as replicas compare them.
func (w Wallet) complete(p fsm.RescuePlan) (*fsm.RescuePlan, error) {
	c, err := ChainOf(w.Account.Chain)
	if err = cmp.Or(err, checkRescueAddress(w.State, w.Account, &w.Rules)); err != nil {
		return nil, err
	}
	n := speller{chain: c, network: w.Account.Network}
	p.By, err = w.State.ReadWho(string(p.By))
	n.fail("by", err)
	if p.To == "" {
		p.To = w.Rules.Rescue
	} else {
		p.To = n.address("to", p.To)
	}
	p.Addresses = cmp.Or(p.Addresses, max(w.Widest, w.Rules.Addresses))
	var only uint64
	if len(w.Rules.Chains) == 1 {
		only = w.Rules.Chains[0].ChainID
	}
	p.Budgets, p.Calls = slices.Clone(p.Budgets), slices.Clone(p.Calls)
	for i, b := range p.Budgets {
		p.Budgets[i].ChainID = cmp.Or(b.ChainID, only)
	}
	for i, call := range p.Calls {
		p.Calls[i].ChainID, p.Calls[i].Contract = cmp.Or(call.ChainID, only), n.address(fmt.Sprintf("calls[%d]", i), call.Contract)
	}
	if n.err != nil {
		return nil, invalid("the rescue: %w", n.err)
	}
	return &p, nil
}
