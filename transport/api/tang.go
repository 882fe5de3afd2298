package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// GetTangAdvertisement implements vaultpb.CryptoServer.
func (s cryptoServer) GetTangAdvertisement(ctx context.Context, r *vaultpb.GetTangAdvertisementRequest) (*vaultpb.TangReply, error) {
	o, err := s.vault.Tang.Advertise(ctx, pipeline.AddressOf(ctx), fsm.KeyName(r.GetName()), r.GetThumbprint())
	return &vaultpb.TangReply{Json: o.Bytes, Index: o.Index}, err
}

// RecoverTang implements vaultpb.CryptoServer.
func (s cryptoServer) RecoverTang(ctx context.Context, r *vaultpb.RecoverTangRequest) (*vaultpb.TangReply, error) {
	o, err := s.vault.Tang.Recover(ctx, pipeline.AddressOf(ctx), fsm.KeyName(r.GetName()), r.GetThumbprint(), r.GetJwk())
	return &vaultpb.TangReply{Json: o.Bytes, Index: o.Index}, err
}

func tangFromPB(networks []string) *fsm.Tang {
	if len(networks) == 0 {
		return nil
	}
	return &fsm.Tang{Networks: networks}
}

func tangToPB(t *fsm.Tang) []string {
	if t == nil {
		return nil
	}
	return t.Networks
}
