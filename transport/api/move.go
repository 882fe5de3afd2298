package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/policy"
)

// TryVersion implements vaultpb.KeysServer.
func (s keysServer) TryVersion(ctx context.Context, r *vaultpb.TryVersionRequest) (*vaultpb.TryVersionReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.TryVersionReply, error) {
		answer, accepted, err := s.vault.Crypto.TryVersion(ctx, c, vault.Trial{
			Name: fsm.KeyName(r.GetName()), Version: fsm.Version(r.GetVersion()), Answer: r.GetAnswer(), Scheme: hsm.Scheme(r.GetScheme()),
		})
		return &vaultpb.TryVersionReply{Answer: answer.Bytes, Accepted: accepted, Index: answer.Index}, err
	})
}

// RecordProof implements vaultpb.KeysServer.
func (s keysServer) RecordProof(ctx context.Context, r *vaultpb.RecordProofRequest) (*vaultpb.KeyReply, error) {
	step := fsm.RecordProof{
		Name: fsm.KeyName(r.GetName()), Version: fsm.Version(r.GetVersion()), Passed: r.GetPassed(), Witness: r.GetWitness(),
	}
	return s.advanceMove(ctx, r.GetRequestId(), step.Name, step)
}

// CompleteMove implements vaultpb.KeysServer.
func (s keysServer) CompleteMove(ctx context.Context, r *vaultpb.CompleteMoveRequest) (*vaultpb.KeyReply, error) {
	step := fsm.CompleteMove{Name: fsm.KeyName(r.GetName())}
	return s.advanceMove(ctx, r.GetRequestId(), step.Name, step)
}

// AllowRotation implements vaultpb.KeysServer.
func (s keysServer) AllowRotation(ctx context.Context, r *vaultpb.AllowRotationRequest) (*vaultpb.KeyReply, error) {
	step := fsm.AllowRotation{Name: fsm.KeyName(r.GetName()), SourceVersion: fsm.Version(r.GetSourceVersion()), SourceGone: r.GetSourceGone()}
	return s.advanceMove(ctx, r.GetRequestId(), step.Name, step)
}

func (s keysServer) advanceMove(ctx context.Context, id string, name fsm.KeyName, step fsm.Command) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		return s.keyReply(s.vault.Keys.Advance(ctx, c, fsm.RequestID(id), name, step))
	})
}
