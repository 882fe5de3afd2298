package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Agree implements vaultpb.CryptoServer.
func (s cryptoServer) Agree(ctx context.Context, r *vaultpb.AgreeRequest) (*vaultpb.AgreeReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.AgreeReply, error) {
		o, err := s.vault.Crypto.Agree(ctx, c, fsm.KeyName(r.GetName()), fsm.Version(r.GetVersion()), r.GetPeer(), r.GetReason())
		return &vaultpb.AgreeReply{
			Key: string(o.Key), Version: uint32(o.Version), Algorithm: string(o.Algo), Secret: o.Bytes, Node: s.node, Index: o.Index,
		}, err
	})
}

// Encapsulate implements vaultpb.CryptoServer.
func (s cryptoServer) Encapsulate(ctx context.Context, r *vaultpb.EncapsulateRequest) (*vaultpb.EncapsulateReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.EncapsulateReply, error) {
		e, err := s.vault.Crypto.Encapsulate(ctx, c, fsm.KeyName(r.GetName()), fsm.Version(r.GetVersion()))
		return &vaultpb.EncapsulateReply{
			Key: string(e.Key), Version: uint32(e.Version), Algorithm: string(e.Algo), SharedKey: e.SharedKey, Ciphertext: e.Bytes,
			Node: s.node, Index: e.Index,
		}, err
	})
}

// Decapsulate implements vaultpb.CryptoServer.
func (s cryptoServer) Decapsulate(ctx context.Context, r *vaultpb.DecapsulateRequest) (*vaultpb.DecapsulateReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.DecapsulateReply, error) {
		o, err := s.vault.Crypto.Decapsulate(ctx, c, fsm.KeyName(r.GetName()), fsm.Version(r.GetVersion()), r.GetCiphertext(), r.GetReason())
		return &vaultpb.DecapsulateReply{
			Key: string(o.Key), Version: uint32(o.Version), Algorithm: string(o.Algo), SharedKey: o.Bytes, Node: s.node, Index: o.Index,
		}, err
	})
}
