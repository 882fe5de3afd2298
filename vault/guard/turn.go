package guard

import (
	"context"
	"sync"
)

// turn is a lock whose waiters are served in order, and can give up. A channel does that, but takes as much memory as the rest
// of an account, and there is an account for every key in use. So the channel is made only when the first waiter arrives.
type turn struct {
	mu    sync.Mutex
	held  bool          // used only while queue is nil
	queue chan struct{} // full while the turn is held
}

// try takes the turn if it is free.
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

// take waits for the turn. After an error the caller does not hold it.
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
