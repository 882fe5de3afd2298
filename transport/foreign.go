package transport

import (
	"context"
	"crypto/x509"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/foreign"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
)

// vouched asks the foreign authorities for whoever names himself in no way that is the cluster's. Without such authorities the certificate is an unknown one as any other.
func (v *visitor) vouched(state func() *fsm.State, chain []*x509.Certificate) {
	s := state()
	if len(chain) == 0 || foreign.Own(chain[0], s.ClusterID()) {
		return
	}
	v.foreign, v.judged, v.state = true, s.Foreign().NewestRule(), state
	if v.judged == 0 {
		return
	}
	now, _ := v.clock()
	who, until, err := foreign.Identify(s, chain, now)
	v.who, v.err = who, err
	if err == nil {
		v.name, v.until = string(who.ID), until
	}
}

// outdated: who he is follows from a rule that was recorded, replaced or removed since he connected. He connects again, because a chain is verified only then.
func (v *visitor) outdated() bool {
	if !v.foreign {
		return false
	}
	trusted := v.state().Foreign()
	if v.who.Vouched == 0 {
		return v.judged < trusted.NewestRule()
	}
	a := trusted.Vouching(v.who.ID)
	return a == nil || a.Since != v.who.Vouched
}

// TrustAuthority implements vaultpb.ClusterServer.
func (s clusterServer) TrustAuthority(ctx context.Context, r *vaultpb.TrustAuthorityRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		a := r.GetAuthority()
		trust := s.vault.Members.Trust
		if a.GetProvider() != nil {
			trust = s.vault.Logins.Trust
		}
		index, err := trust(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.TrustAuthority{Reason: r.GetReason(), Returning: r.GetReturning(), Authority: fsm.ForeignAuthority{
			Name: a.GetName(), Certificates: a.GetCertificates(), Match: a.GetMatch(), Identity: a.GetIdentity(), Groups: a.GetGroups(), MaxLife: duration(a.GetMaxLife()),
			Provider: providerFromPB(a.GetProvider()),
		}})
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

func foreignToPB(a fsm.ForeignAuthority) *vaultpb.ForeignAuthority {
	return &vaultpb.ForeignAuthority{
		Name: a.Name, Certificates: a.Certificates, Match: a.Match, Identity: a.Identity, Groups: a.Groups, MaxLife: durationpb.New(a.MaxLife), Since: a.Since, SetBy: string(a.By), SetWith: a.With,
		Provider: providerToPB(a.Provider), Outdated: a.Outdated,
		Denied: each(a.Denied, func(d fsm.Denial) *vaultpb.Denial {
			return &vaultpb.Denial{Serial: d.Serial, Identity: d.Identity, Reason: d.Reason, At: stamp(d.At)}
		}),
	}
}
