package wallet

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// The kinds of address list, as callers name them.
const (
	AllowList = "allow"
	DenyList  = "deny"
)

// ListChange is what a caller asks of an address list.
type ListChange struct {
	Name                 string
	Kind, Chain, Network string // needed for a new list; otherwise they are only compared
	Addresses            []string
	Remove, Delete       bool
	// Stage labels a large change. With addresses, they are staged; without any, the staged ones are added or removed.
	Stage  string
	Reason string
}

// List is an address list as a caller sees it.
type List struct {
	*fsm.AddressList
	Wallets []fsm.KeyName // that use it, and that the caller may read
}

// ListKindOf checks what a caller says of a list's kind, and completes it from that of the existing list, if there is one.
func ListKindOf(c ListChange, existing fsm.ListKind) (fsm.ListKind, error) {
	if existing.Chain == "" && (c.Kind == "" || c.Chain == "") {
		return existing, fmt.Errorf("%w: there is no address list %.80q; a new one needs its kind and its chain", guard.ErrNotFound, c.Name)
	}
	if c.Kind != "" && c.Kind != AllowList && c.Kind != DenyList {
		return existing, invalid("the kind of a list is %s or %s, not %.20q", AllowList, DenyList, c.Kind)
	}
	kind := fsm.ListKind{Deny: c.Kind == DenyList || c.Kind == "" && existing.Deny, Chain: cmp.Or(fsm.Family(c.Chain), existing.Chain)}
	_, plan, err := Spec{Chain: kind.Chain, Network: cmp.Or(c.Network, existing.Network)}.Plan()
	kind.Network = plan.Network
	return kind, err
}

// ChangeList applies or stages a change. After a tightening, it returns when no node signs what only the earlier list allowed.
func (k *Keeper) ChangeList(ctx context.Context, c policy.Principal, id fsm.RequestID, change ListChange) (List, uint64, error) {
	about := fsm.ChangeAddressList{Name: change.Name}
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(about), k.plane.State().Concerned(about))
	if err != nil {
		return List{}, 0, err
	}
	cmd, err := change.command(s.AddressLists())
	if err != nil {
		return List{}, 0, err
	}
	done, err := k.plane.Write(ctx, c, id, change, cmd)
	if err != nil {
		return List{}, 0, err
	}
	s = k.plane.State()
	return shownList(s, c, s.AddressLists().Get(change.Name)), done.Index, nil
}

func (c ListChange) command(ls fsm.AddressLists) (fsm.Command, error) {
	l := cmp.Or(ls.Get(c.Name), &fsm.AddressList{})
	kind, err := ListKindOf(c, l.Kind)
	if err != nil {
		return nil, err
	}
	cmd := fsm.ChangeAddressList{Name: c.Name, Kind: kind, Remove: c.Remove, Delete: c.Delete, Reason: c.Reason}
	switch n := len(c.Addresses); {
	case c.Delete && (n > 0 || c.Stage != ""):
		return nil, invalid("a deletion takes no addresses")
	case !cmd.Loosens() && (c.Stage != "" || n > fsm.MaxChangedAddresses):
		return nil, invalid("a change that allows less is not staged: send it in calls of %d addresses", fsm.MaxChangedAddresses)
	case c.Stage == "" && n > fsm.MaxChangedAddresses, n > fsm.MaxStagedAddresses:
		return nil, invalid("one call takes %d addresses, or %d with a label in stage, and this has %d",
			fsm.MaxChangedAddresses, fsm.MaxStagedAddresses, n)
	case c.Stage != "" && n == 0 && c.Stage != l.Stage:
		return nil, &control.Refused{Code: fsm.CodeConflict, Message: "nothing is staged under that label: it was applied, or replaced"}
	case c.Stage != "" && n == 0:
		cmd.Staged, cmd.Count = ls.Hash(c.Name, true), l.Staged
		return cmd, nil
	}
	for i, text := range c.Addresses {
		address, err := ListedAddress(kind, text)
		if err != nil {
			return nil, invalid("addresses[%d]: %w", i, err)
		}
		cmd.Addresses = append(cmd.Addresses, address)
	}
	if slices.Sort(cmd.Addresses); c.Stage != "" {
		return fsm.StageAddresses{Name: c.Name, Kind: kind, Stage: c.Stage, Addresses: cmd.Addresses}, nil
	}
	return cmd, nil
}

// ListedAddress returns an address as a list of the kind stores it.
func ListedAddress(kind fsm.ListKind, text string) (string, error) {
	c, err := ChainOf(kind.Chain)
	if err != nil {
		return "", err
	}
	return c.ParseAddress(kind.Network, text)
}

func shownList(s *fsm.State, c policy.Principal, l *fsm.AddressList) List {
	shown := List{AddressList: l}
	if l == nil {
		return shown
	}
	for _, w := range s.AddressLists().Users(l.Name) {
		if policy.Authorize(s, c, fsm.ReadKey, s.OfKey(w.Key)) == nil {
			shown.Wallets = append(shown.Wallets, w.Key)
		}
	}
	return shown
}

// ListPage has address lists, and some addresses if one list was named. Next is empty on the last page.
type ListPage struct {
	Lists     []List
	Addresses []string
	Next      string
	Index     uint64
}

// Lists returns the address lists that a caller may read, or the named one with a page of its addresses. A list is readable like a key
// of its name, and with any wallet that uses it.
func (k *Keeper) Lists(ctx context.Context, c policy.Principal, name string, staged bool, after string, size int,
) (page ListPage, err error) {
	if size, err = control.PageSize(size); err != nil {
		return page, err
	}
	s, err := k.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err != nil {
		return page, err
	}
	page.Index = s.Applied()
	readable := func(name string) error {
		on := s.Concerned(fsm.ChangeAddressList{Name: name})
		if policy.Authorize(s, c, fsm.ActionOf(fsm.ChangeAddressList{}), on) == nil {
			return nil
		}
		return policy.Authorize(s, c, fsm.ReadKey, on)
	}
	for _, l := range s.AddressLists().All() {
		if name != "" && name != l.Name {
			continue
		}
		if shown := shownList(s, c, l); len(shown.Wallets) > 0 || readable(l.Name) == nil {
			page.Lists = append(page.Lists, shown)
		}
	}
	if name == "" {
		return page, nil
	}
	if len(page.Lists) == 0 {
		return page, cmp.Or(readable(name), fmt.Errorf("%w: there is no address list %.80q", guard.ErrNotFound, name))
	}
	for address := range s.AddressLists().Addresses(name, staged, after) {
		if len(page.Addresses) == size {
			page.Next = page.Addresses[size-1]
			break
		}
		page.Addresses = append(page.Addresses, address)
	}
	return page, nil
}
