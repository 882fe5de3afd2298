package wallet

import (
	"context"

	"github.com/conclave-vault/conclave/vault/policy"
)

// noteSender names the wallet of a request that gives only its address, so that alerts can, also if the caller has no right to it.
func (k *Keeper) noteSender(ctx context.Context, r Request, j job) {
	if r.Name != "" {
		return
	}
	if j.use.Name != "" {
		policy.NoteKey(ctx, j.use.Name)
		return
	}
	if r.Check() != nil {
		return
	}
	sender, err := senderOf(r)
	for w := range k.plane.State().Wallets().All("") {
		if err == nil && w.Account.Address == sender {
			policy.NoteKey(ctx, w.Key)
			return
		}
	}
}
