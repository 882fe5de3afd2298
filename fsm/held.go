package fsm

import "iter"

// HeldSince is the time before which keys are held, or zero if no key is held. The Hold record outlives the last held key
// when keys are released by name, class or label, so its presence does not answer the question.
func (s *State) HeldSince() (since Time) {
	if hold := s.cluster.Hold; hold != nil {
		s.scanKeys(func(_ KeyName, k *Key) bool {
			if hold.Holds(k) && !k.Destroyed() {
				since = hold.Since
			}
			return since.IsZero()
		})
	}
	return since
}

// HeldByName yields the keys that only a release by their name makes usable.
func (s *State) HeldByName() iter.Seq[KeyName] {
	return func(yield func(KeyName) bool) {
		s.scanKeys(func(name KeyName, k *Key) bool { return !k.heldByName() || k.Destroyed() || yield(name) })
	}
}
