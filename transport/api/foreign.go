package api

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
)

// TrustAuthority implements vaultpb.ClusterServer.
func (s clusterServer) TrustAuthority(ctx context.Context, r *vaultpb.TrustAuthorityRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		a := r.GetAuthority()
		trust := s.vault.Members.Trust
		if a.GetProvider() != nil {
			trust = s.trustProvider(a.GetProvider())
		}
		order := fsm.TrustAuthority{Reason: r.GetReason(), Returning: r.GetReturning(), Authority: foreignFromPB(a)}
		index, err := trust(ctx, c, fsm.RequestID(r.GetRequestId()), order)
		return &vaultpb.OrderReply{Index: index}, err
	})
}

// DistrustAuthority implements vaultpb.ClusterServer.
func (s clusterServer) DistrustAuthority(ctx context.Context, r *vaultpb.DistrustAuthorityRequest) (*vaultpb.OrderReply, error) {
	return s.order(ctx, r, fsm.DistrustAuthority{Name: r.GetName(), Reason: r.GetReason()})
}

// DenyForeign implements vaultpb.ClusterServer.
func (s clusterServer) DenyForeign(ctx context.Context, r *vaultpb.DenyForeignRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		index, err := s.vault.Members.Deny(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.DenyForeign{
			Authority: r.GetName(), Serial: r.GetSerial(), Identity: r.GetIdentity(), Reason: r.GetReason(), Undo: r.GetUndo(),
		})
		return &vaultpb.OrderReply{Index: index}, err
	})
}

// ListTrusted implements vaultpb.ClusterServer.
func (s clusterServer) ListTrusted(ctx context.Context, r *vaultpb.ListTrustedRequest) (*vaultpb.ListTrustedReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListTrustedReply, error) {
		all, state, err := s.vault.Members.Trusted(ctx, c)
		if err != nil {
			return nil, err
		}
		if r.GetKey() != "" {
			k, _, err := s.vault.Control.Key(ctx, c, fsm.KeyName(r.GetKey()))
			if err != nil {
				return nil, err
			}
			all = issuer.Believing(state, &k)
		}
		items, warnings := each(all, foreignToPB), issuer.TrustWarnings(state)
		for _, a := range items {
			a.Warning = warnings[a.GetName()]
		}
		return &vaultpb.ListTrustedReply{Items: items, Index: state.Applied()}, nil
	})
}

func foreignFromPB(a *vaultpb.ForeignAuthority) fsm.ForeignAuthority {
	return fsm.ForeignAuthority{
		Name: a.GetName(), Certificates: a.GetCertificates(), Match: a.GetMatch(), Identity: a.GetIdentity(), Groups: a.GetGroups(),
		MaxLife: duration(a.GetMaxLife()), Provider: providerFromPB(a.GetProvider()),
	}
}

func foreignToPB(a fsm.ForeignAuthority) *vaultpb.ForeignAuthority {
	return &vaultpb.ForeignAuthority{
		Name: a.Name, Certificates: a.Certificates, Match: a.Match, Identity: a.Identity, Groups: a.Groups, MaxLife: durationpb.New(a.MaxLife), Since: a.Since, SetBy: string(a.By), SetWith: a.With,
		Provider: providerToPB(a.Provider), Outdated: a.Outdated,
		Denied: each(a.Denied, func(d fsm.Denial) *vaultpb.Denial {
			return &vaultpb.Denial{Serial: d.Serial, Identity: d.Identity, Reason: d.Reason, At: stamp(d.At)}
		}),
	}
}
