package record

import (
	"context"
	"strconv"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// maxSigned bounds a page of a wallet's history in bytes of events: a batch of Bitcoin payments is a hundred times as large as others.
const maxSigned = 1 << 20

// WalletHistory lists what a wallet has signed, for anyone who may read its key. It also returns the state in which that is all.
func (k *Keeper) WalletHistory(ctx context.Context, c policy.Principal, name fsm.KeyName, token string, size int,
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
	page, err := k.eventsOf(s, EventQuery{Subject: fsm.WalletSubject(name)}, leaf, size+fsm.MaxCoinsEvents)
	var rest []fsm.Event
	if page.Events, rest = fsm.WithCoins(page.Events); len(rest) > 0 {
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
