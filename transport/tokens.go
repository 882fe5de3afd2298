package transport

import (
	"context"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// authorizationKey is the header, or the key of gRPC's metadata, that carries an API token: "Bearer cvt_…" (RFC 6750).
// With "Proof ID" the secret stays with the client, whose handshake has proved it: see warrant.TokenKey.
const authorizationKey = "authorization"

// bearer is who makes a request that has this header. The token alone says who: a bad one never falls back to the connection's certificate.
func (v *visitor) bearer(header []string, s *fsm.State) *visitor {
	b := &visitor{CommonAuthInfo: v.CommonAuthInfo, door: v.door, remote: v.remote, address: v.address, from: v.from, proved: v.proved, clock: v.clock, conn: v.conn, exit: v.exit}
	scheme, text, _ := strings.Cut(header[0], " ")
	id, hash, err := warrant.ParseToken(strings.TrimSpace(text))
	switch {
	case len(header) == 1 && scheme == "Proof" && warrant.IsTokenID(text):
		b.serial, b.secret = text, &b.proved
		b.findToken(s)
	case len(header) > 1 || !strings.EqualFold(scheme, "Bearer"):
		b.err = fmt.Errorf("%w: send one header, Authorization: Bearer TOKEN", policy.ErrUnauthenticated)
	case err != nil:
		b.err = fmt.Errorf("%w: %w", policy.ErrUnauthenticated, err)
	default:
		b.serial, b.secret = id, &hash
		b.findToken(s)
	}
	return b
}

// findToken looks a bearer's token up. Whether it was revoked is asked later, by policy, as for a certificate.
func (v *visitor) findToken(s *fsm.State) {
	t := s.CertificateRecord(v.serial)
	if t == nil || t.Token == nil || subtle.ConstantTimeCompare(t.Key[:], v.secret[:]) != 1 {
		v.err = fmt.Errorf("%w: this cluster has no such token; an administrator makes one (conclave token create), or log in again", policy.ErrUnauthenticated)
		return
	}
	id, terms := fsm.ActorOf(s.ClusterID(), t.Role, t.Name), t.Token.Terms
	v.name, v.until = string(id), t.End().Time()
	switch {
	case len(terms.Networks) > 0 && !slices.ContainsFunc(terms.Networks, func(network string) bool {
		p, err := netip.ParsePrefix(network)
		return err == nil && p.Contains(v.from)
	}):
		v.err = fmt.Errorf("%w: the token is bound to networks, and %s is in none of them", policy.ErrUnauthenticated, v.from)
	case t.Token.Bound() && terms.ClientKey != v.proved:
		v.err = fmt.Errorf("%w: the token is bound to a client's key; connect with a certificate for that key", policy.ErrUnauthenticated)
	default:
		v.who, v.err = policy.Principal{ID: id, Credential: t.Credential, Factors: policy.FactorToken, Groups: policy.NamesOf(t.Session().Groups)}, nil
	}
}

// settle asks the leader before a token is refused: it may have been made or renewed a moment ago, through another node.
func (v *visitor) settle(ctx context.Context, current func(context.Context) (*fsm.State, error)) {
	if v.secret == nil {
		return
	}
	if _, err := v.principal(); err == nil {
		return
	}
	if s, err := current(ctx); err != nil {
		v.err = err
	} else {
		v.findToken(s)
	}
}

// CreateToken implements vaultpb.ClusterServer.
func (s clusterServer) CreateToken(ctx context.Context, r *vaultpb.CreateTokenRequest) (*vaultpb.TokenReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.TokenReply, error) {
		g := warrant.Warrant{
			Request: r.GetRequestId(), Role: r.GetRole(), Name: r.GetName(), Life: duration(r.GetMaxTtl()), Returning: r.GetReturning(),
			Token: &warrant.Terms{TTL: duration(r.GetTtl()), Networks: r.GetNetworks(), Keys: r.GetKeys()},
		}
		for into, hash := range map[*[32]byte][]byte{&g.Key: r.GetSecretSha256(), &g.Token.ClientKey: r.GetClientKeySha256()} {
			if copy(into[:], hash); len(hash) != 0 && len(hash) != len(into) {
				return nil, fmt.Errorf("%w: a SHA-256 hash has 32 bytes, and not %d", control.ErrInvalid, len(hash))
			}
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
		Groups: t.Session().Groups, FactorUntil: stamp(t.Session().FactorUntil),
	}
	if signer := t.Session().Signer; signer != (fsm.Fingerprint{}) {
		pb.ProviderKeySha256 = signer.String()
	}
	if t.Token.Bound() {
		pb.ClientKeySha256 = hex.EncodeToString(terms.ClientKey[:])
	}
	return pb
}
