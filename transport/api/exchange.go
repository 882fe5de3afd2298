package api

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ExchangeToken implements vaultpb.LoginsServer.
func (s loginsServer) ExchangeToken(ctx context.Context, r *vaultpb.ExchangeTokenRequest) (*vaultpb.LoginReply, error) {
	c, err := pipeline.AuthenticateToken(ctx, r.GetToken(), s.vault.Control)
	if err != nil {
		return nil, err
	}
	if name := r.GetName(); name != c.ID.Name() && name != c.Serial {
		return nil, fmt.Errorf("%w: the token does not have this name or id", policy.ErrUnauthenticated)
	}
	secret, hash := warrant.NewSecret()
	child, index, err := s.vault.Members.ExchangeToken(ctx, c, fsm.ExchangeToken{Key: hash})
	if err != nil {
		return nil, err
	}
	token := warrant.FormatToken(child.Serial, secret, child.Token.Bound())
	return &vaultpb.LoginReply{Session: tokenToPB(child), Token: token, Index: index}, nil
}
