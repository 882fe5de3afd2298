package api

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// CreateToken implements vaultpb.ClusterServer.
func (s clusterServer) CreateToken(ctx context.Context, r *vaultpb.CreateTokenRequest) (*vaultpb.TokenReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.TokenReply, error) {
		g := warrant.Warrant{
			Request: r.GetRequestId(), Role: r.GetRole(), Name: r.GetName(), Life: duration(r.GetMaxTtl()), Returning: r.GetReturning(),
			Token: &warrant.Terms{TTL: duration(r.GetTtl()), Networks: r.GetNetworks(), Keys: r.GetKeys()},
		}
		for into, hash := range map[*[32]byte][]byte{&g.Key: r.GetSecretSha256(), &g.Token.ClientKey: r.GetClientKeySha256()} {
			if copy(into[:], hash); len(hash) != 0 && len(hash) != len(into) {
				return nil, fmt.Errorf("%w: a SHA-256 hash has 32 bytes, not %d", control.ErrInvalid, len(hash))
			}
		}
		if secret := r.GetAwsSecret(); secret != "" {
			return tokenReply(s.vault.AWS.Create(ctx, c, g, warrant.Signature{Key: r.GetSigningKey(), Value: r.GetSignature()}, secret))
		}
		return tokenReply(s.vault.Members.CreateToken(ctx, c, g, warrant.Signature{Key: r.GetSigningKey(), Value: r.GetSignature()}))
	})
}

// RenewToken implements vaultpb.ClusterServer.
func (s clusterServer) RenewToken(ctx context.Context, r *vaultpb.RenewTokenRequest) (*vaultpb.TokenReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.TokenReply, error) {
		return tokenReply(s.vault.Members.RenewToken(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetId()))
	})
}

// RevokeToken implements vaultpb.ClusterServer.
func (s clusterServer) RevokeToken(ctx context.Context, r *vaultpb.RevokeTokenRequest) (*vaultpb.TokenReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.TokenReply, error) {
		return tokenReply(s.vault.Members.RevokeToken(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetId(), r.GetReason()))
	})
}

// ListTokens implements vaultpb.ClusterServer.
func (s clusterServer) ListTokens(ctx context.Context, r *vaultpb.ListTokensRequest) (*vaultpb.ListTokensReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListTokensReply, error) {
		p, err := s.vault.Members.Tokens(ctx, c, r.GetPageToken(), int(r.GetPageSize()))
		return &vaultpb.ListTokensReply{Items: each(p.Certificates, tokenToPB), NextPageToken: p.Next, Index: p.Index}, err
	})
}

// ListOwnCredentials implements vaultpb.ClusterServer.
func (s clusterServer) ListOwnCredentials(
	ctx context.Context, r *vaultpb.ListOwnCredentialsRequest,
) (*vaultpb.ListOwnCredentialsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListOwnCredentialsReply, error) {
		p, err := s.vault.Members.OwnCredentials(ctx, c, r.GetPageToken(), int(r.GetPageSize()))
		reply := &vaultpb.ListOwnCredentialsReply{NextPageToken: p.Next, Index: p.Index}
		for _, credential := range p.Certificates {
			if credential.Token != nil {
				reply.Tokens = append(reply.Tokens, tokenToPB(credential))
			} else {
				reply.Certificates = append(reply.Certificates, certificateToPB(credential))
			}
		}
		return reply, err
	})
}

func tokenReply(t fsm.Certificate, index uint64, err error) (*vaultpb.TokenReply, error) {
	return &vaultpb.TokenReply{Token: tokenToPB(t), Index: index}, err
}

func tokenToPB(t fsm.Certificate) *vaultpb.Token {
	if t.Token == nil {
		return nil
	}
	terms := t.Token.Terms
	pb := &vaultpb.Token{
		Id: t.Serial, Role: string(t.Role), Name: t.Name, CreatedAt: stamp(t.NotBefore), ExpiresAt: stamp(t.Token.Expires), RenewableUntil: stamp(t.NotAfter),
		Ttl: period(terms.TTL), Networks: terms.Networks, Keys: terms.Keys, Revoked: t.RevokedAt != 0, Reason: t.Reason, IssuedBy: string(t.By), IssuedWith: t.With,
		Groups: t.Session().Groups, FactorUntil: stamp(t.Session().FactorUntil), RevokedIndex: t.RevokedAt, Parent: t.Token.Parent,
	}
	if signer := t.Session().Signer; signer != (fsm.Fingerprint{}) {
		pb.ProviderKeySha256 = signer.String()
	}
	if terms.AWS {
		pb.AccessKeyId = warrant.AccessKeyID(t.Serial)
	}
	if t.Token.Bound() {
		pb.ClientKeySha256 = hex.EncodeToString(terms.ClientKey[:])
	}
	return pb
}
