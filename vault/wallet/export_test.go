package wallet

import (
	"context"
	"errors"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// ResultIn returns what a state would make of the entry that Sign proposes for a request.
func (k *Keeper) ResultIn(s *fsm.State, c policy.Principal, r Request) (fsm.Result, error) {
	j, err := k.prepare(s, c, fsm.OpSignTransfer, r)
	if err != nil {
		return fsm.Result{}, err
	}
	result, _ := s.Preview(j.entry(c))
	return result, nil
}

// SignIn takes the steps of Sign on a state machine that the test drives, so that days can pass. The keeper's node lends only its key.
func (k *Keeper) SignIn(ctx context.Context, s *fsm.State, commit func(fsm.Command) fsm.Result, c policy.Principal, r Request,
) (signed Signed, _ error) {
	j, err := k.prepare(s, c, fsm.OpSignTransfer, r)
	if err == nil {
		err = j.admissible()
	}
	if refusal, is := errors.AsType[*control.Refused](err); is {
		if count, counts := j.towardsStop(r, refusal); counts {
			commit(count)
		}
	}
	if err != nil {
		return signed, j.advised(r, err)
	}
	_, err = k.guard.Use(ctx, j.use, func(ctx context.Context, key guard.Key, _ guard.Selected) error {
		signature, err := guard.SignForWallet(ctx, key, j.Inputs[0])
		if err == nil {
			signed, err = j.Assemble([][]byte{signature})
		}
		return err
	})
	if err != nil {
		return signed, err
	}
	j.Command.ID = signed.ID
	return signed, j.advised(r, control.Refusal(commit(j.Command)))
}
