package api

import (
	"context"

	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/policy"
)

// CollectCards implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) CollectCards(ctx context.Context, r *vaultpb.CollectCardsRequest) (*vaultpb.CollectCardsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CollectCardsReply, error) {
		offers, index, err := s.vault.Seal.CollectCards(ctx, c, r.GetTickets())
		return &vaultpb.CollectCardsReply{Index: index, Offers: each(offers, func(o ceremony.Offer) *vaultpb.CardOffer {
			return &vaultpb.CardOffer{Ticket: o.Ticket, Card: o.Card, Proof: o.Proof}
		})}, err
	})
}

// OfferCard implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) OfferCard(ctx context.Context, r *vaultpb.OfferCardRequest) (*vaultpb.OfferCardReply, error) {
	c, _ := pipeline.Caller(ctx) // a ticket is enough
	o := r.GetOffer()
	result, err := s.vault.Seal.OfferCard(ctx, c.Key, ceremony.Offer{Ticket: o.GetTicket(), Card: o.GetCard(), Proof: o.GetProof()})
	if err != nil {
		return nil, err
	}
	return &vaultpb.OfferCardReply{Accepted: result.Accepted, Seated: result.Seated, Closed: result.Closed, Index: result.Index}, nil
}
