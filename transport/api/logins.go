package api

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
	"github.com/conclave-vault/conclave/vault/policy"
)

// GetProvider implements vaultpb.LoginsServer.
func (s loginsServer) GetProvider(ctx context.Context, r *vaultpb.GetProviderRequest) (*vaultpb.GetProviderReply, error) {
	a, now, err := s.vault.Logins.Provider(ctx, r.GetName())
	if err != nil {
		return nil, err
	}
	var skipped []string
	if r.GetCheckKeys() {
		if skipped, err = s.vault.Logins.SkippedKeys(ctx, a.Name); err != nil {
			return nil, err
		}
	}
	p := a.Provider
	return &vaultpb.GetProviderReply{
		Name: a.Name, Issuer: p.Issuer, ClientId: p.Audience, Scopes: p.Scopes, FactorAcr: p.FactorACR, Certificates: a.Certificates,
		Relay: len(p.ClientSecret) > 0, RedirectUri: p.RedirectURI, Index: now.Applied(), Userinfo: p.Userinfo, SkippedKeys: skipped,
	}, nil
}

// RelayLogin implements vaultpb.LoginsServer.
func (s loginsServer) RelayLogin(ctx context.Context, r *vaultpb.RelayLoginRequest) (*vaultpb.RelayLoginReply, error) {
	answer, err := s.vault.Logins.Relay(ctx, r.GetProvider(), r.GetForm())
	return &vaultpb.RelayLoginReply{Answer: answer.JSON, Refused: answer.Refused, Index: s.vault.Control.State().Applied()}, err
}

// Login implements vaultpb.LoginsServer.
func (s loginsServer) Login(ctx context.Context, r *vaultpb.LoginRequest) (*vaultpb.LoginReply, error) {
	secret, hash := "", [32]byte{}
	switch given := r.GetSecretSha256(); len(given) {
	case 0: // for curl
		secret, hash = warrant.NewSecret()
	case len(hash):
		hash = [32]byte(given)
	default:
		return nil, fmt.Errorf("%w: a SHA-256 hash has 32 bytes, not %d", control.ErrInvalid, len(given))
	}
	session, err := s.vault.Logins.LoginWith(ctx, r.GetProvider(), oidc.Tokens{JWT: r.GetJwt(), Access: r.GetAccessToken()}, hash)
	reply := &vaultpb.LoginReply{Session: tokenToPB(session.Certificate), Index: session.Index, Warnings: session.Warnings}
	if secret != "" {
		reply.Token = warrant.FormatToken(session.Serial, secret, false)
	}
	return reply, err
}

// GetSelf implements vaultpb.LoginsServer.
func (s loginsServer) GetSelf(ctx context.Context, _ *vaultpb.GetSelfRequest) (*vaultpb.GetSelfReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.GetSelfReply, error) {
		if err := s.vault.Control.Authorize(ctx, c, fsm.ListGrants, fsm.Resource{}); err != nil {
			return nil, err
		}
		now := s.vault.Control.State()
		reply := &vaultpb.GetSelfReply{Who: string(fsm.WhoOf(c.ID)), ExpiresAt: stamp(fsm.TimeOf(pipeline.CredentialOf(ctx).Until)), Index: now.Applied(), Credential: c.Serial}
		if f := now.Factors().Of(c.ID); f != nil {
			reply.FactorSince, reply.HasCodes, reply.SecurityKeys = f.Since, f.Step != 0, each(f.Keys, securityKeyToPB)
		}
		if c.SecondFactor(now) {
			reply.FactorUntil = stamp(now.Factors().Until(c.ID, c.Credential))
		}
		reply.Challenge, _ = s.vault.SecurityKeys.Challenge(c) // without one the rest is still true
		if t := now.CertificateRecord(c.Serial); t != nil {
			reply.Token = tokenToPB(*t)
		}
		return reply, nil
	})
}

// EnrolFactor implements vaultpb.LoginsServer.
func (s loginsServer) EnrolFactor(ctx context.Context, _ *vaultpb.EnrolFactorRequest) (*vaultpb.EnrolFactorReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.EnrolFactorReply, error) {
		uri, index, err := s.vault.Factors.Enrol(ctx, c)
		return &vaultpb.EnrolFactorReply{Uri: uri, Index: index}, err
	})
}

// AddSecurityKey implements vaultpb.LoginsServer.
func (s loginsServer) AddSecurityKey(ctx context.Context, r *vaultpb.AddSecurityKeyRequest) (*vaultpb.OrderReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.OrderReply, error) {
		index, err := s.vault.SecurityKeys.Add(ctx, c, r.GetName(), r.GetDomain(), r.GetCredential())
		return &vaultpb.OrderReply{Index: index}, err
	})
}

func securityKeyToPB(k fsm.SecurityKey) *vaultpb.SecurityKey {
	return &vaultpb.SecurityKey{Id: k.ID, Name: k.Name, Domain: k.Domain, AddedAt: stamp(k.At)}
}

// VerifyFactor implements vaultpb.LoginsServer.
func (s loginsServer) VerifyFactor(ctx context.Context, r *vaultpb.VerifyFactorRequest) (*vaultpb.VerifyFactorReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.VerifyFactorReply, error) {
		verify, shown := s.vault.Factors.Verify, r.GetCode()
		if r.GetAssertion() != "" {
			verify, shown = s.vault.SecurityKeys.Verify, r.GetAssertion()
		}
		until, index, err := verify(ctx, c, shown)
		return &vaultpb.VerifyFactorReply{Until: stamp(until), Index: index}, err
	})
}

// ResetFactor implements vaultpb.LoginsServer.
func (s loginsServer) ResetFactor(ctx context.Context, r *vaultpb.ResetFactorRequest) (*vaultpb.OrderReply, error) {
	who := fsm.WhoOf(pipeline.CredentialOf(ctx).Holder)
	if r.GetWho() != "" {
		var err error
		if who, err = s.vault.Control.State().ReadWho(r.GetWho()); err != nil {
			return nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
		}
	}
	return s.order(ctx, r, fsm.ResetFactor{Who: who, Reason: r.GetReason()})
}

// trustProvider hands a provider's secrets over apart from the command, which holds them only encrypted.
func (s clusterServer) trustProvider(
	p *vaultpb.Provider,
) func(context.Context, policy.Principal, fsm.RequestID, fsm.TrustAuthority) (uint64, error) {
	return func(ctx context.Context, c policy.Principal, id fsm.RequestID, order fsm.TrustAuthority) (uint64, error) {
		if p.GetHasClientSecret() && p.GetClientSecret() == "" || p.GetHasDiscoveryToken() && p.GetDiscoveryToken() == "" {
			return 0, fmt.Errorf("%w: replacing a provider keeps no secret: send it again, or clear its has_ field", control.ErrInvalid)
		}
		given := oidc.Credentials{ClientSecret: []byte(p.GetClientSecret()), DiscoveryToken: []byte(p.GetDiscoveryToken())}
		return s.vault.Logins.Trust(ctx, c, id, order, given)
	}
}

func providerFromPB(p *vaultpb.Provider) *fsm.Provider {
	if p == nil {
		return nil
	}
	return &fsm.Provider{
		Issuer: p.GetIssuer(), Audience: p.GetAudience(), Scopes: p.GetScopes(), SubjectClaim: p.GetSubjectClaim(), IdentityClaim: p.GetIdentityClaim(), GroupsClaim: p.GetGroupsClaim(),
		Require: each(p.GetRequire(), labelFromPB), FactorAMR: p.GetFactorAmr(), FactorACR: p.GetFactorAcr(),
		Parties: p.GetAuthorizedParties(), TrustEmail: p.GetTrustEmail(), RedirectURI: p.GetRedirectUri(),
		JWKSURL: p.GetJwksUrl(), JWKS: append([]byte(nil), p.GetJwks()...),
		Userinfo:     p.GetUserinfo(),
		RenewableFor: duration(p.GetRenewableFor()),
	}
}

func providerToPB(p *fsm.Provider) *vaultpb.Provider {
	if p == nil {
		return nil
	}
	return &vaultpb.Provider{
		Issuer: p.Issuer, Audience: p.Audience, Scopes: p.Scopes, SubjectClaim: p.SubjectClaim, IdentityClaim: p.IdentityClaim, GroupsClaim: p.GroupsClaim,
		Require: each(p.Require, labelToPB), FactorAmr: p.FactorAMR, FactorAcr: p.FactorACR,
		AuthorizedParties: p.Parties, TrustEmail: p.TrustEmail, RedirectUri: p.RedirectURI, JwksUrl: p.JWKSURL, Jwks: string(p.JWKS),
		HasClientSecret: len(p.ClientSecret) > 0, HasDiscoveryToken: len(p.DiscoveryToken) > 0,
		Userinfo:     p.Userinfo,
		RenewableFor: period(p.RenewableFor),
	}
}
