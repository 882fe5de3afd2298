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

// maxOffers is how many offers a node keeps for one invitation. Two are enough to show the administrator that the
// invitation was used twice.
const maxOffers = 2

// mailbox holds the cards (names and public keys) that invited custodians have sent, until the administrator collects them. It is kept only
// in memory. The custodians and the administrator both poll, so the mailbox fills again after a restart.
type mailbox struct {
	mu     sync.Mutex
	offers map[string][]ceremony.Offer // by ticket
}

// collect returns the offers that have arrived for the given invitation tickets. From now on the mailbox accepts only these tickets, and it
// discards the offers for any other ticket.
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

// CollectCards fetches the cards that invited custodians have sent to any node, and skips nodes that do not answer. It also tells each node
// which invitation tickets to accept from now on. The caller needs the right to open the cluster's first ceremony.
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
		// An error is ignored, because the administrator's next poll asks this node again.
		offers, _ := control.Ask[[]ceremony.Offer](ctx, k.plane, n.ID, kindCards, tickets)
		return offers
	})
	return slices.Concat(answers...), s.Applied(), nil
}

// OfferResult tells an invited custodian what became of the card that they sent. A caller who has neither a valid ticket nor a
// custodian's key gets the zero value.
type OfferResult struct {
	Accepted bool // the ticket is valid
	Seated   bool // the caller's key is in the open ceremony, or in the current roster
	Closed   bool // the ceremony has started without the caller
	Index    uint64
}

// OfferCard stores an invited custodian's card if the offer has a valid ticket. key identifies the public key with which the caller
// authenticated in the TLS handshake, and is zero if there was none. OfferCard contacts no other node, because anyone can call it.
func (k *Keeper) OfferCard(ctx context.Context, key fsm.Fingerprint, o ceremony.Offer) (r OfferResult, _ error) {
	policy.Note(ctx, fsm.ReadCeremonies)
	if !o.IsWellFormed() {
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
