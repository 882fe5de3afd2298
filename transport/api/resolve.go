package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ResolveKey implements vaultpb.KeysServer.
func (s keysServer) ResolveKey(ctx context.Context, r *vaultpb.ResolveKeyRequest) (*vaultpb.ResolveKeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ResolveKeyReply, error) {
		found, err := s.vault.Keys.Resolve(ctx, c, fsm.KeyName(r.GetName()), fsm.KeyID(r.GetId()), r.GetContext())
		if err != nil {
			return nil, err
		}
		k, name := found.Key, func(a fsm.Action) string { return string(a) }
		return &vaultpb.ResolveKeyReply{
			Id: string(k.ID), Name: string(k.Name), Algorithm: k.Algorithm, PrimaryVersion: uint32(k.Primary),
			State: k.PrimaryVersion().State.String(), Enabled: found.Enabled, Derived: k.Derivation != fsm.DerivationNone,
			Supported: each(found.Supported, name), Permitted: each(found.Permitted, name), Index: found.Index, Kind: k.KindName(),
		}, nil
	})
}
