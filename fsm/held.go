package fsm

import (
	"iter"
	"sync/atomic"
)

// holdAnswer is the result of HeldSince under one Hold. States share it until a held key changes, so that a status after a recovery
// does not scan the catalog.
type holdAnswer struct {
	under *Hold
	since Time
}

// forgetHoldAnswer is called with a key's record before and after each change.
func (k *Key) forgetHoldAnswer(s *State) {
	if s.cluster.Hold.Holds(k) {
		s.holding = new(atomic.Pointer[holdAnswer])
	}
}

// HeldSince is the time before which keys are held, or zero if no key is held. The Hold record outlives the last held key
// when keys are released by name, class or label, so its presence does not answer the question.
func (s *State) HeldSince() (since Time) {
	if hold := s.cluster.Hold; hold != nil {
		if known := s.holding.Load(); known != nil && known.under == hold {
			return known.since
		}
		s.scanKeys(func(_ KeyName, k *Key) bool {
			if hold.Holds(k) && !k.Destroyed() {
				since = hold.Since
			}
			return since.IsZero()
		})
		s.holding.Store(&holdAnswer{hold, since})
	}
	return since
}

// HeldByName yields the keys that only a release by their name makes usable.
func (s *State) HeldByName() iter.Seq[KeyName] {
	return func(yield func(KeyName) bool) {
		s.scanKeys(func(name KeyName, k *Key) bool { return !k.heldByName() || k.Destroyed() || yield(name) })
	}
}
