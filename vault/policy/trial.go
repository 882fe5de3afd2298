package policy

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
)

// Trial describes one attempt in a search that tries the versions of a key one after another.
type Trial struct {
	Op        fsm.Action
	Algorithm string // empty if the step used no key
	Bytes     int    // the size of the input, which every attempt processes again
}

// Payer charges a Trial to the caller's share of the node's capacity. PayForTrial may wait, and fails if that share is used up.
type Payer interface {
	PayForTrial(context.Context, Trial) error
}

// PayerKey is the context key under which a call stores its Payer.
type PayerKey struct{}

// PayForTrial charges the caller for one failed attempt in a search over a key's versions. A call is charged for only one attempt when it
// arrives, because the number of attempts is not known in advance. Work that the node does for itself has no Payer, and is free.
func PayForTrial(ctx context.Context, t Trial) error {
	if p, ok := ctx.Value(PayerKey{}).(Payer); ok {
		return p.PayForTrial(ctx, t)
	}
	return nil
}
