package wallet

import (
	"context"
	"slices"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// ListPlan is the difference between an address list and its description. Its methods write as set-address-list does.
type ListPlan struct {
	Exists      bool
	Add, Remove []string // sorted
	Skipped     string   // says which addresses of other chains a deny list leaves out; empty: none

	change listChange
}

// PlanList writes nothing. If addresses is nil, those of the list stay as they are.
func PlanList(ctx context.Context, c *client.Client, about wallet.ListChange, addresses []string) (*ListPlan, error) {
	p := &ListPlan{change: listChange{ListChange: about, client: c}}
	if _, err := p.change.current(ctx); err != nil {
		return nil, err
	}
	has, err := Addresses(ctx, c, about.Name)
	if p.Exists = err == nil; err != nil && kind.Of(err) != kind.NotFound {
		return nil, err
	}
	if addresses == nil {
		return p, nil
	}
	all, err := p.change.spelled(p.change.kind.Deny, listSource{"address", slices.Values(addresses)})
	p.Add, p.Remove, p.Skipped = without(all, has), without(has, all), skippedNote(p.change.skipped)
	return p, err
}

// Addresses returns all addresses of a list, sorted.
func Addresses(ctx context.Context, c *client.Client, list string) ([]string, error) {
	reply, err := readList(ctx, c, list, false)
	return reply.GetAddresses(), err
}

// Create makes the list without addresses.
func (p *ListPlan) Create(ctx context.Context) error { return p.change.send(ctx, false, "", nil) }

// Tighten adds addresses to a deny list, or removes them from an allow list.
func (p *ListPlan) Tighten(ctx context.Context, addresses []string) error {
	return p.change.tighten(ctx, addresses)
}

// Loosen does the opposite of Tighten, which needs the approvers of the wallets that use the list.
func (p *ListPlan) Loosen(ctx context.Context, addresses []string, reason string) error {
	change := p.change
	change.Reason = reason
	return change.loosen(ctx, addresses)
}
