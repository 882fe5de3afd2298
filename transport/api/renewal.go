package api

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/policy"
)

// setRenewal takes no other change, because one request id stands for one command.
func (s issuersServer) setRenewal(ctx context.Context, c policy.Principal, r *vaultpb.SetIssuerRequest) (issuer.Issuer, error) {
	id := fsm.RequestID(r.GetRequestId())
	name := fsm.KeyName(r.GetName())
	switch {
	case r.GetRenewalLife() != nil && !r.GetAutoRenew():
		return issuer.Issuer{}, fmt.Errorf("%w: renewal_life needs auto_renew", control.ErrInvalid)
	case r.Url != nil || r.GetChain() != "" || r.GetPublishBefore() != nil:
		return issuer.Issuer{}, fmt.Errorf("%w: send auto_renew in a request of its own, after url and chain", control.ErrInvalid)
	case r.GetAutoRenew():
		return s.vault.Issuers.OrderRenewal(ctx, c, id, name, duration(r.GetRenewalLife()))
	}
	return s.vault.Issuers.EndRenewal(ctx, c, id, name)
}

// addRenewal adds a CA's standing order, and a warning if something blocks it.
func addRenewal(pb *vaultpb.Issuer, i issuer.Issuer) *vaultpb.Issuer {
	pb.AutoRenew = renewalToPB(i)
	if why := pb.GetAutoRenew().GetObstacle(); why != "" {
		pb.Warnings = append(pb.Warnings, fmt.Sprintf("%s cannot renew itself: %s", i.Key, why))
	} else if why := policy.RenewalObstacle(i.State, i.Record, i.State.Time()); why != "" { // after a replacement by hand
		pb.Warnings = append(pb.Warnings, fmt.Sprintf("%s cannot switch to its new key: %s", i.Key, why))
	}
	return pb
}

func renewalToPB(i issuer.Issuer) *vaultpb.IssuerRenewal {
	order := i.Record.Renewal
	if order == nil {
		return nil
	}
	now := i.State.Time()
	next, _ := i.State.Schedule().NextRenewal(i.Record, now)
	return &vaultpb.IssuerRenewal{
		Owner: string(fsm.WhoOf(order.Owner)), Parent: string(order.Parent), Life: period(order.Life), GivenAt: stamp(order.GivenAt),
		NextAt: stamp(next), Successor: uint32(order.Successor), Obstacle: policy.RenewalObstacle(i.State, i.Record, now),
	}
}
