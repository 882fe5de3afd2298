package api

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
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

// setTangNetworks is UpdateKey for a Tang key's networks. It is a command of its own, because it changes two keys.
func (s keysServer) setTangNetworks(ctx context.Context, c policy.Principal, r *vaultpb.UpdateKeyRequest) (*vaultpb.KeyReply, error) {
	if !proto.Equal(r, &vaultpb.UpdateKeyRequest{RequestId: r.GetRequestId(), Name: r.GetName(), TangNetworks: r.GetTangNetworks()}) {
		return nil, fmt.Errorf("%w: a change of networks cannot be combined with other changes or conditions", control.ErrInvalid)
	}
	set := fsm.SetTangNetworks{Name: fsm.KeyName(r.GetName()), Networks: r.GetTangNetworks()}
	return s.keyReply(s.vault.Tang.SetNetworks(ctx, c, fsm.RequestID(r.GetRequestId()), set))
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
