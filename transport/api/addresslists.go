package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// ChangeAddressList implements vaultpb.WalletsServer.
func (s walletsServer) ChangeAddressList(ctx context.Context, r *vaultpb.ChangeAddressListRequest) (*vaultpb.AddressListsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.AddressListsReply, error) {
		l, index, err := s.vault.Wallets.ChangeList(ctx, c, fsm.RequestID(r.GetRequestId()), wallet.ListChange{
			Name: r.GetName(), Kind: r.GetKind(), Chain: r.GetChain(), Network: r.GetNetwork(), Addresses: r.GetAddresses(),
			Remove: r.GetRemove(), Delete: r.GetDelete(), Stage: r.GetStage(), Reason: r.GetReason(),
		})
		if err != nil {
			return nil, err
		}
		reply := &vaultpb.AddressListsReply{Index: index}
		if l.AddressList != nil {
			reply.Lists = append(reply.Lists, addressListToPB(l))
		}
		return reply, nil
	})
}

// GetAddressLists implements vaultpb.WalletsServer.
func (s walletsServer) GetAddressLists(ctx context.Context, r *vaultpb.GetAddressListsRequest) (*vaultpb.AddressListsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.AddressListsReply, error) {
		page, err := s.vault.Wallets.Lists(ctx, c, r.GetName(), r.GetStaged(), r.GetPageToken(), int(r.GetPageSize()))
		if err != nil {
			return nil, err
		}
		return &vaultpb.AddressListsReply{
			Lists: each(page.Lists, addressListToPB), Addresses: page.Addresses, NextPageToken: page.Next, Index: page.Index,
		}, nil
	})
}

func addressListToPB(l wallet.List) *vaultpb.AddressList {
	shown := &vaultpb.AddressList{
		Name: l.Name, Kind: wallet.AllowList, Chain: string(l.Kind.Chain), Network: l.Kind.Network, Count: l.Count, Staged: l.Staged,
		Wallets: each(l.Wallets, func(name fsm.KeyName) string { return string(name) }),
	}
	if l.Kind.Deny {
		shown.Kind = wallet.DenyList
	}
	return shown
}
