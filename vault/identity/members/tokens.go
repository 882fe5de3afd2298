package members

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// CreateToken records the API token that the caller has signed a warrant for. Issuer is filled in here. The secret stays with the caller.
func (k *Keeper) CreateToken(ctx context.Context, c policy.Principal, g warrant.Warrant, signature warrant.Signature) (fsm.Certificate, uint64, error) {
	return k.CreateSealedToken(ctx, c, g, signature, nil)
}

// CreateSealedToken is CreateToken with the encrypted secret that an AWS credential has.
func (k *Keeper) CreateSealedToken(
	ctx context.Context, c policy.Principal, g warrant.Warrant, signature warrant.Signature, sealed []byte,
) (fsm.Certificate, uint64, error) {
	if name := fsm.HolderName(c.ID.Cluster(), fsm.Role(g.Role), g.Name); name != g.Name {
		const format = "%w: your signature covers the name, so the node cannot change its spelling: write %.200q, not %.200q"
		return fsm.Certificate{}, 0, fmt.Errorf(format, control.ErrInvalid, name, g.Name)
	}
	for _, network := range g.Token.Networks {
		if err := policy.CheckNetwork(network); err != nil {
			return fsm.Certificate{}, 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
		}
	}
	if g.Life%time.Second != 0 {
		return fsm.Certificate{}, 0, fmt.Errorf("%w: a token lasts for whole seconds, and not for %s", control.ErrInvalid, g.Life)
	}
	g.Issuer = string(c.ID)
	id, serial := fsm.RequestID(g.Request), g.Serial()
	token := fsm.Certificate{
		Credential: fsm.Credential{Serial: hex.EncodeToString(serial[:]), Key: g.Key, NotAfter: id.Second().Add(g.Life)},
		Role:       fsm.Role(g.Role), Name: g.Name, NotBefore: id.Second(),
	}
	done, err := k.plane.Write(ctx, c, id, token.Serial, fsm.CreateToken{
		Record: fsm.RecordCertificate{Certificate: token, Signature: signature, Returning: g.Returning}, Terms: *g.Token,
		Sealed: sealed,
	})
	return k.written(token.Serial, done, err)
}

// ExchangeToken records a child of the token that the caller has shown.
func (k *Keeper) ExchangeToken(ctx context.Context, c policy.Principal, cmd fsm.ExchangeToken) (fsm.Certificate, uint64, error) {
	done, err := k.plane.OrderOnce(ctx, c, cmd)
	child, index, err := k.written(cmd.Serial(), done, err)
	if err == nil && child.Token == nil {
		err = fmt.Errorf("%w: the new token was revoked at once", policy.ErrUnauthenticated)
	}
	return child, index, err
}

// RenewToken renews the token with an id; without one, the caller's own.
func (k *Keeper) RenewToken(ctx context.Context, c policy.Principal, request fsm.RequestID, id string) (fsm.Certificate, uint64, error) {
	id = cmp.Or(id, c.Serial)
	own := k.plane.State().CertificateRecord(c.Serial)
	if own != nil && own.Role == fsm.RoleForeign && own.NotAfter.Sub(own.NotBefore) <= own.Token.Terms.TTL {
		policy.Note(ctx, fsm.ActionOf(fsm.RenewToken{}))
		return fsm.Certificate{}, 0, fmt.Errorf("%w: your session cannot be renewed, because its provider was added without --renewable-for; "+
			"log in again", policy.ErrDenied)
	}
	done, err := k.orderToken(ctx, c, request, fsm.RenewToken{ID: id})
	return k.written(id, done, err)
}

// RevokeToken returns when no node accepts the token any more.
func (k *Keeper) RevokeToken(ctx context.Context, c policy.Principal, request fsm.RequestID, id, reason string) (fsm.Certificate, uint64, error) {
	done, err := k.orderToken(ctx, c, request, fsm.RevokeToken{ID: id, Reason: reason})
	return k.written(id, done, err)
}

// orderToken catches up first: the right depends on whose token it is, and this node may not have heard of it yet.
func (k *Keeper) orderToken(ctx context.Context, c policy.Principal, request fsm.RequestID, cmd fsm.Command) (fsm.Result, error) {
	if err := k.plane.CatchUp(ctx); err != nil {
		return fsm.Result{}, err
	}
	return k.plane.Order(ctx, c, request, cmd)
}

// written is a token as it is after a write.
func (k *Keeper) written(id string, done fsm.Result, err error) (fsm.Certificate, uint64, error) {
	if token := k.plane.State().CertificateRecord(id); token != nil && err == nil {
		return *token, done.Index, nil
	}
	return fsm.Certificate{}, done.Index, err
}
