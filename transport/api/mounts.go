package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// GetMount implements vaultpb.KeysServer.
func (s keysServer) GetMount(ctx context.Context, r *vaultpb.GetMountRequest) (*vaultpb.GetMountReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.GetMountReply, error) {
		read := s.vault.Keys.Mount
		if r.GetSwitchesOnly() {
			read = s.vault.Keys.MountSwitches
		}
		m, index, err := read(ctx, c, r.GetFolder())
		return &vaultpb.GetMountReply{Mount: mountToPB(m), Index: index}, err
	})
}

// ListMounts implements vaultpb.KeysServer.
func (s keysServer) ListMounts(ctx context.Context, r *vaultpb.ListMountsRequest) (*vaultpb.ListMountsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListMountsReply, error) {
		page, next, index, err := s.vault.Keys.Mounts(ctx, c, r.GetPrefix(), r.GetPageToken())
		return &vaultpb.ListMountsReply{Items: each(page, mountToPB), NextPageToken: next, Index: index}, err
	})
}

// SetMount implements vaultpb.KeysServer.
func (s keysServer) SetMount(ctx context.Context, r *vaultpb.SetMountRequest) (*vaultpb.OrderReply, error) {
	return s.order(ctx, r, fsm.SetMount{Mount: mountFromPB(r.GetMount())})
}

func mountFromPB(m *vaultpb.Mount) fsm.Mount {
	return fsm.Mount{
		Folder: m.GetFolder(), Path: m.GetPath(), Description: m.GetDescription(), Disabled: m.GetDisabled(), NoUpsert: m.GetNoUpsert(),
		DefaultLease: duration(m.GetDefaultLease()), MaxLease: duration(m.GetMaxLease()),
		Options: each(m.GetOptions(), labelFromPB), Settings: each(m.GetSettings(), labelFromPB),
	}
}

func mountToPB(m *fsm.Mount) *vaultpb.Mount {
	if m == nil {
		return nil
	}
	return &vaultpb.Mount{
		Folder: m.Folder, Path: m.Path, Description: m.Description, Disabled: m.Disabled, NoUpsert: m.NoUpsert,
		DefaultLease: period(m.DefaultLease), MaxLease: period(m.MaxLease),
		Options: each(m.Options, labelToPB), Settings: each(m.Settings, labelToPB),
	}
}
