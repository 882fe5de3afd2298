package fsm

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
