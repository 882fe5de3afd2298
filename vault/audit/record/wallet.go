package record

import (
	"context"
	"slices"
	"strconv"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// maxSigned bounds a page of a wallet's history in bytes of events: a batch of Bitcoin payments is a hundred times as large as others.
const maxSigned = 1 << 20

// WalletHistory lists what a wallet has signed, for anyone who may read its key. It also returns the state in which that is all.
func (k *Keeper) WalletHistory(ctx context.Context, c policy.Principal, name fsm.KeyName, newestFirst bool, token string, size int,
) (EventPage, *fsm.State, error) {
	if _, _, err := k.plane.Key(ctx, c, name); err != nil {
		return EventPage{}, nil, err
	}
	leaf, size, err := pageStart(token, size)
	if err != nil {
		return EventPage{}, nil, err
	}
	s, err := k.plane.Current(ctx) // a signature has no barrier, so this node's own state may lack it
	if err != nil {
		return EventPage{}, nil, err
	}
	if newestFirst {
		if end := s.Tree().Size; token == "" || leaf > end {
			leaf = end
		}
		page, err := k.signedBefore(ctx, s, name, leaf, size)
		return page, s, err
	}
	page, err := k.eventsOf(s, EventQuery{Subject: fsm.WalletSubject(name)}, leaf, size+fsm.MaxCoinsEvents)
	var rest []fsm.Event
	if page.Events, rest = fsm.MergeCoinEvents(page.Events); len(rest) > 0 {
		page.Next = strconv.FormatUint(rest[0].Leaf, 10)
	}
	bytes := 0
	for i, e := range page.Events {
		if bytes += len(e.Detail); bytes > maxSigned || i == size { // the next page begins with this transaction's coins
			page.Events, page.Next = page.Events[:i], strconv.FormatUint(page.Events[i-1].Leaf+1, 10)
			break
		}
	}
	return page, s, err
}

// signedBefore lists a wallet's transactions before a leaf, the newest first. The events with a transaction's coins precede it, so the
// window has room for those of the previous page's last transaction, and for those of this page's first.
func (k *Keeper) signedBefore(ctx context.Context, s *fsm.State, name fsm.KeyName, end uint64, size int) (EventPage, error) {
	page, err := k.backwards(ctx, s, EventQuery{Subject: fsm.WalletSubject(name)}, end, size+2*fsm.MaxCoinsEvents)
	slices.Reverse(page.Events)
	page.Events, _ = fsm.MergeCoinEvents(page.Events)
	slices.Reverse(page.Events)
	more, bytes := page.Next != "", 0
	for i, e := range page.Events {
		cutOff := more && i == len(page.Events)-1 // its coins may be outside the window
		if bytes += len(e.Detail); i > 0 && (bytes > maxSigned || i == size || cutOff) {
			page.Events, page.Archived, more = page.Events[:i], fsm.Floor{}, true
			break
		}
	}
	if n := len(page.Events); more && n > 0 {
		page.Next = strconv.FormatUint(page.Events[n-1].Leaf, 10)
	}
	return page, err
}
