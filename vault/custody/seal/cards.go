package seal

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/policy"
)

const kindCards = "cards"

// maxOffers bounds the offers for one ticket. Two are enough to show the administrator that an invitation was used twice.
const maxOffers = 2

// mailbox holds the cards of invited custodians until the administrator collects them. It is in memory only: both sides poll, so they
// refill it after a restart.
type mailbox struct {
	mu     sync.Mutex
	offers map[string][]ceremony.Offer // by ticket
}

// collect makes the given tickets the only valid tickets, and returns their offers.
func (m *mailbox) collect(_ context.Context, tickets [][]byte) (all []ceremony.Offer, _ error) {
	if err := checkTickets(tickets); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	kept := map[string][]ceremony.Offer{}
	for _, ticket := range tickets {
		kept[string(ticket)] = m.offers[string(ticket)]
		all = append(all, kept[string(ticket)]...)
	}
	m.offers = kept
	return all, nil
}

// put stores an offer, and reports whether its ticket is valid.
func (m *mailbox) put(o ceremony.Offer) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	have, valid := m.offers[string(o.Ticket)]
	if valid && len(have) < maxOffers && !slices.ContainsFunc(have, func(h ceremony.Offer) bool { return h.Card == o.Card }) {
		m.offers[string(o.Ticket)] = append(have, o)
	}
	return valid
}

func checkTickets(tickets [][]byte) error {
	if len(tickets) > fsm.MaxCustodians || slices.ContainsFunc(tickets, func(t []byte) bool { return len(t) != ceremony.CodeSize }) {
		return fmt.Errorf("%w: give at most %d tickets of %d bytes", control.ErrInvalid, fsm.MaxCustodians, ceremony.CodeSize)
	}
	return nil
}

// CollectCards gives every node the valid tickets, and returns the offers of the nodes that answer.
// The caller needs the right to open the first ceremony.
func (k *Keeper) CollectCards(ctx context.Context, c policy.Principal, tickets [][]byte) ([]ceremony.Offer, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(fsm.StartGenesis{}), fsm.Resource{})
	if err != nil {
		return nil, 0, err
	}
	if err := checkTickets(tickets); err != nil {
		return nil, 0, err
	}
	if s.FeatureLevel() < fsm.CardsLevel { // older nodes do not know the call
		return nil, 0, fmt.Errorf("%w: collecting cards needs feature level 2; see: conclave help manual-setup", control.ErrInvalid)
	}
	answers := control.AskAll(ctx, k.plane, s, func(ctx context.Context, n fsm.Node) []ceremony.Offer {
		offers, _ := control.Ask[[]ceremony.Offer](ctx, k.plane, n.ID, kindCards, tickets) // the next poll asks that node again
		return offers
	})
	return slices.Concat(answers...), s.Applied(), nil
}

// OfferResult says what became of a card. It is zero for a caller who has neither a valid ticket nor a custodian's key.
type OfferResult struct {
	Accepted bool // the ticket is valid
	Seated   bool // the caller's key is in the open ceremony, or in the current roster
	Closed   bool // the ceremony has started without the caller
	Index    uint64
}

// OfferCard stores a card if its ticket is valid. key is the public key that the caller proved in the TLS
// handshake, or zero. Anyone can call OfferCard, so it contacts no other node.
func (k *Keeper) OfferCard(ctx context.Context, key fsm.Fingerprint, o ceremony.Offer) (r OfferResult, _ error) {
	policy.Note(ctx, fsm.ReadCeremonies)
	if !o.WellFormed() {
		return r, fmt.Errorf("%w: an offer needs a card, and a ticket and a proof of %d bytes each", control.ErrInvalid, ceremony.CodeSize)
	}
	s := k.plane.State()
	_, open := s.Ceremonies().Open(fsm.PurposeGenesis)
	_, done := s.Roster()
	_, known := s.Custodian(key)
	r.Accepted = k.cards.put(o)
	if open || done {
		r.Seated, r.Closed = known, r.Accepted && !known
	}
	if r.Accepted || r.Seated {
		r.Index = s.Applied()
	}
	return r, nil
}
