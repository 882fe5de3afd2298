package wallet

import (
	"github.com/conclave-vault/conclave/fsm"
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

// On returns a keeper that decides by another log. The node of k lends only its keys.
func (k *Keeper) On(log replicatedLog) *Keeper {
	other := New(k.plane, k.guard)
	other.log = log
	return other
}
