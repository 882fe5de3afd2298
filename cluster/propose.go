package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// enqueueTime bounds how long an entry waits until raft takes it: it is longer than any pause of a working disk, and it
// ends the goroutine that waits for a stuck one.
func (n *Node) enqueueTime() time.Duration {
	return 5*time.Second + commitFsyncs*n.parts.fsyncLatency()
}

// Propose appends data to the log and returns its index and what the FSM answered. It works on the leader only, else the error
// is ErrNotLeader. ErrOutcomeUnknown says that the entry may still be committed; ErrNotLeader, ErrBusy, ErrTooLarge and
// ErrStopped say that it never will.
func (n *Node) Propose(ctx context.Context, data []byte) (index uint64, response any, err error) {
	if len(data) > MaxEntryBytes {
		return 0, nil, fmt.Errorf("%w: entry of %d bytes, at most %d", ErrTooLarge, len(data), MaxEntryBytes)
	}
	future, err := n.ask(ctx, func(r *raft.Raft) raft.Future { return r.Apply(data, n.enqueueTime()) })
	if err != nil {
		return 0, nil, err
	}
	applied := future.(raft.ApplyFuture)
	n.throttle.noteCommitted(applied.Index(), len(data))
	return applied.Index(), applied.Response(), nil
}

// Barrier returns when everything committed before it is applied on this node, which must lead.
func (n *Node) Barrier(ctx context.Context) error {
	_, err := n.ask(ctx, func(r *raft.Raft) raft.Future { return r.Barrier(n.enqueueTime()) })
	return err
}

// ask makes a request of the leader's raft.
func (n *Node) ask(ctx context.Context, start func(*raft.Raft) raft.Future) (raft.Future, error) {
	if err := ctx.Err(); err != nil {
		return nil, err // nothing was started, so this is no unknown outcome
	}
	r, err := n.running()
	if err != nil {
		return nil, err
	}
	n.transfer.writes.Add(1) // first, so that a transfer either refuses this request or waits for it
	defer n.transfer.writes.Add(-1)
	if r.State() != raft.Leader || n.transfer.active.Load() {
		return nil, ErrNotLeader
	}
	future, err := n.futures.await(ctx, func() raft.Future { return start(r) })
	return future, outcome(err)
}

// Alive returns nil once raft's main loop has answered, whatever the node's role is and however few others it reaches. It proves
// that the node takes part, not that there is a quorum. ErrStopped before and after Run; ctx's error if the loop stays silent.
func (n *Node) Alive(ctx context.Context) error {
	r, err := n.running()
	if err != nil {
		return err
	}
	if n.parts.fitness().DiskSlow && n.disk.fault.Waiting() > 0 && n.disk.stuck() == nil {
		return nil // the loop is waiting for a disk that works, and a restart would not help
	}
	// One question at a time: those that a stuck loop never answers must not pile up.
	select {
	case n.asking <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	// VerifyLeader is a question that every role answers and that changes nothing. What it says is of no use here: that the
	// loop said it is.
	_, err = n.futures.await(ctx, func() raft.Future {
		future := r.VerifyLeader()
		_ = future.Error()
		<-n.asking
		return future
	})
	switch {
	case errors.Is(err, ErrStopped): // nothing was asked
		<-n.asking
		return err
	case errors.Is(err, raft.ErrRaftShutdown):
		return ErrStopped
	}
	return ctx.Err()
}
