package fsm

const (
	// sampledKeys is how many keys a rehearsal scans. Scanning that many takes less time than committing an entry.
	sampledKeys = 4096
	// maxRehearsed bounds the creations in a shared copy, which would otherwise grow while nothing commits.
	maxRehearsed = 64
)

// Rehearse runs a stamped entry on a copy of the state, so that any panic happens before the entry is in the log.
// To keep the cost independent of the catalog's size, a scan visits at most sampledKeys keys, and expired requests
// are not removed. The result may therefore be wrong, so Rehearse does not return it.
func (s *State) Rehearse(e Entry) {
	switch e.Command.(type) {
	case CreateKey, CreateObject:
		s.rehearseCreation(e)
	default:
		s.scratch(e).rehearse()
	}
}

// rehearseCreation continues on the copy that an earlier creation left, because copying tree nodes is most of a
// rehearsal's cost. That creation may never commit, so an entry that it could have blocked runs again on a new copy.
// A copy has one user at a time, and is discarded after a panic.
func (s *State) rehearseCreation(e Entry) {
	shared := s.rehearsed.Swap(nil)
	if shared == nil || !shared.prepareNext(e).rehearse() {
		x := s.scratch(e)
		if !x.rehearse() {
			return
		}
		shared = x.state
	}
	if shared.applied-s.applied < maxRehearsed {
		s.rehearsed.Store(shared)
	}
}

// rehearse runs the entry with sampled scans, and reports whether it was neither refused nor a repetition.
func (x *execution) rehearse() bool {
	x.state.sampled = true
	return x.run().Code == CodeOK && len(x.events) > 0
}
