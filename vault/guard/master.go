package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/conclave-vault/conclave/hsm"
)

// masters is how wrapped keys get to the token while the master is rotated. The token has the new generation open; a key that is still under the former one is
// rewrapped inside the HSM on its way there.
type masters struct {
	mu         sync.RWMutex   // held to write while the token's master is replaced
	rewrapping hsm.Rewrapping // nil: no former generation is open
	former     uint32
}

// errRewrapped marks the hsm.ErrWrappedKey of a new wrap. The stored wrap is intact, because Rewrap has unwrapped it.
var errRewrapped = errors.New("a rewrapped key does not open")

// with calls use with the key as the open master wraps it.
func (m *masters) with(ctx context.Context, k hsm.WrappedKey, use func(hsm.WrappedKey) error) (err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	rewraps := m.rewrapping != nil && k.Binding.Generation == m.former
	if rewraps {
		k, err = m.rewrapping.Rewrap(ctx, k)
	}
	if err == nil {
		err = use(k)
		if rewraps && errors.Is(err, hsm.ErrWrappedKey) {
			err = fmt.Errorf("%w: %w", errRewrapped, err)
		}
	}
	if errors.Is(err, hsm.ErrGeneration) { // the state that chose it is out of date, or this node is
		return fmt.Errorf("%w: %w", ErrNoLease, err)
	}
	return err
}

// ReplaceMaster calls replace, which gives the token another master. Uses wait for it meanwhile, and do not fail. It returns the rewrapping from the generation former,
// if there is one; that is the guard's from then on.
func (g *Guard) ReplaceMaster(former uint32, replace func() (hsm.Rewrapping, error)) (err error) {
	g.masters.mu.Lock()
	defer g.masters.mu.Unlock()
	g.masters.end()
	g.Purge()
	g.masters.former = former
	g.masters.rewrapping, err = replace()
	return err
}

// EndRewrapping destroys the former generation in the token, with the working copies that came from it.
func (g *Guard) EndRewrapping() {
	g.masters.mu.Lock()
	defer g.masters.mu.Unlock()
	g.masters.end()
	g.cache.purge(func(i id) bool { return i.generation == g.masters.former })
}

func (m *masters) end() {
	if m.rewrapping != nil {
		m.rewrapping.End()
		m.rewrapping = nil
	}
}

// Rewrap returns a key under the open master, after it has opened there. Nothing is done with it.
func (g *Guard) Rewrap(ctx context.Context, k hsm.WrappedKey) (out hsm.WrappedKey, err error) {
	err = g.masters.with(ctx, k, func(k hsm.WrappedKey) error {
		out = k
		return Opens(ctx, g.cfg.Keys, k)
	})
	return out, g.reportRewrap(k, err)
}
