package guard

import (
	"context"
	"sync"
)

// turn is a lock that serves its waiters in order, and lets a waiter give up. A plain channel would do the same, but every key in
// use has an account with such a lock, and a channel would double the account's memory. The channel is therefore created only when
// someone first has to wait.
type turn struct {
	mu    sync.Mutex
	held  bool          // whether the lock is held; used only while queue is nil
	queue chan struct{} // contains one element while the lock is held
}

// try acquires the lock if it is free, and reports whether it did.
func (t *turn) try() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queue == nil {
		free := !t.held
		t.held = true
		return free
	}
	select {
	case t.queue <- struct{}{}:
		return true
	default:
		return false
	}
}

// take acquires the lock, and waits for it if necessary. If ctx ends first, take returns an error and the caller does not hold the lock.
func (t *turn) take(ctx context.Context) error {
	if t.try() {
		return nil
	}
	t.mu.Lock()
	if t.queue == nil {
		if t.queue = make(chan struct{}, 1); t.held {
			t.queue <- struct{}{}
		}
	}
	t.mu.Unlock()
	select {
	case t.queue <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *turn) unlock() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.held = false; t.queue != nil {
		<-t.queue
	}
}
