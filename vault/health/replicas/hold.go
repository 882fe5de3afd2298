package replicas

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/replica"
)

const (
	// reachWithin is how long a node waits for a coming index. It is above the lag of a node that keeps its lease.
	reachWithin = 3 * time.Second
	// holdFor bounds the time for which a node keeps and hashes a state, which may have keys that were destroyed since. A million keys
	// take seconds.
	holdFor = 3 * time.Minute
	// answerWithin is how long one call waits for a digest, so that the leader soon notices a node that has gone.
	answerWithin = 2 * time.Second
)

// holdQuery asks a node to hold its state at an index.
type holdQuery struct {
	Index   uint64 `cbor:"index"`
	Release string `cbor:"release"`
}

// holdAnswer says whether the node holds the state. If it has neither Held nor Passed, the index has not come in time.
type holdAnswer struct {
	OtherRelease bool `cbor:"other_release,omitempty"`
	// Held is the index of the state that the node holds. It is beyond the one asked for if no command had that index.
	Held uint64 `cbor:"held,omitempty"`
	// Passed is the index that the node had reached when it was asked too late.
	Passed uint64 `cbor:"passed,omitempty"`
	// Last tells a leader that has just started of a difference that still stands.
	Last *Result `cbor:"last,omitempty"`
}

// digestAnswer is empty while the node is still hashing.
type digestAnswer struct {
	Digest []byte `cbor:"digest,omitempty"`
}

// heldState is a state that waits to be hashed. The work begins only when all nodes hold the same index, because most attempts of a
// busy cluster fail.
type heldState struct {
	index uint64
	start func()        // begins the hashing
	drop  func()        // frees the state early
	done  chan struct{} // closed when digest or err is set

	digest [32]byte
	err    error
}

var errNotHeld = fmt.Errorf("%w: the node no longer holds that state", control.ErrUnavailable)

func (c *Comparer) hold(ctx context.Context, q holdQuery) (holdAnswer, error) {
	answer := holdAnswer{Last: c.Report().Last, OtherRelease: q.Release != c.release}
	if answer.OtherRelease {
		return answer, nil
	}
	ctx, cancel := context.WithTimeout(ctx, reachWithin)
	defer cancel()
	s, err := c.plane.Replica.StateAt(ctx, q.Index)
	switch {
	case errors.Is(err, replica.ErrPassed):
		answer.Passed = c.plane.State().Applied()
	case err == nil && c.replaceHeld(s):
		answer.Held = s.Applied()
	}
	return answer, nil
}

// replaceHeld reports false if the node is too busy to hold the state.
func (c *Comparer) replaceHeld(s *fsm.State) bool {
	started, dropped := make(chan struct{}), make(chan struct{})
	h := &heldState{
		index: s.Applied(), done: make(chan struct{}),
		start: sync.OnceFunc(func() { close(started) }), drop: sync.OnceFunc(func() { close(dropped) }),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held != nil {
		c.held.drop()
	}
	c.held = h
	return c.plane.Background(func(ctx context.Context) {
		defer close(h.done)
		ctx, cancel := context.WithTimeout(ctx, holdFor)
		defer cancel()
		select {
		case <-started:
			h.digest, h.err = hash(ctx, s)
		case <-dropped:
			h.err = errNotHeld
		case <-ctx.Done():
			h.err = errNotHeld
		}
	})
}

// hash survives a panic on a damaged record, because a check must not end the process.
func hash(ctx context.Context, s *fsm.State) (digest [32]byte, err error) {
	if caught := replica.Catch(func() { digest, err = s.ComparableDigest(ctx) }); caught != nil {
		return digest, fmt.Errorf("reading its records: %s", caught.Value)
	}
	return digest, err
}

func (c *Comparer) digest(ctx context.Context, index uint64) (digestAnswer, error) {
	c.mu.Lock()
	h := c.held
	c.mu.Unlock()
	if h == nil || h.index != index {
		return digestAnswer{}, errNotHeld
	}
	h.start()
	select {
	case <-h.done:
		return digestAnswer{Digest: h.digest[:]}, h.err
	case <-time.After(answerWithin):
		return digestAnswer{}, nil
	case <-ctx.Done():
		return digestAnswer{}, ctx.Err()
	}
}
