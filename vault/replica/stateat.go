package replica

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
)

// ErrPassed reports that the replica was already beyond an index when it was asked for the state there.
var ErrPassed = errors.New("replica: the index has passed")

// capture is a request for the state at a coming index.
type capture struct {
	index uint64
	state atomic.Pointer[fsm.State]
}

// StateAt waits for an index, and returns the state after the first command at or beyond it, which is the same command on every node.
// Published states would not do, because each node applies the log in other batches. A later call may make an earlier one fail.
// ErrPassed, ErrStopped, or the context's error.
func (r *Replica) StateAt(ctx context.Context, index uint64) (*fsm.State, error) {
	wanted := &capture{index: index}
	r.wanted.Store(wanted)
	defer r.wanted.CompareAndSwap(wanted, nil)
	published, err := r.WaitFor(ctx, func(s *fsm.State) bool { return s.Applied() >= index })
	if err != nil {
		return nil, err
	}
	if published.Applied() == index {
		return published, nil
	}
	if s := wanted.state.Load(); s != nil {
		return s, nil
	}
	return nil, ErrPassed
}

// captureIfWanted runs after each command. Before and after are the state's indexes around it.
func (r *Replica) captureIfWanted(before, after uint64) {
	if c := r.wanted.Load(); c != nil && before < c.index && c.index <= after {
		c.state.Store(r.machine.Unpublished())
	}
}
