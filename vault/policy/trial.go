package policy

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
)

// Trial describes one step of a search over the versions of a key.
type Trial struct {
	Op        fsm.Action
	Algorithm string // empty if the step used no key
	Bytes     int    // of the input, which every step processes again
}

// Payer takes a trial from the caller's share of the node. It may wait, and it fails if the share is used up.
type Payer interface {
	PayForTrial(context.Context, Trial) error
}

// PayerKey is the key under which a call's context has its Payer.
type PayerKey struct{}

// PayForTrial charges a step that did not end its search. A call pays for one step when it arrives, because only the search finds out
// how many it needs. Work that the node does for itself has no Payer, and is free.
func PayForTrial(ctx context.Context, t Trial) error {
	if p, ok := ctx.Value(PayerKey{}).(Payer); ok {
		return p.PayForTrial(ctx, t)
	}
	return nil
}
