package fsm

const (
	// sampledKeys takes less time to scan than an entry takes to commit.
	sampledKeys = 4096
	// maxRehearsed bounds the creations in a shared copy, which would otherwise grow while nothing commits.
	maxRehearsed = 64
)

// Rehearse runs a stamped entry on a copy, only so that a panic happens before the entry is in the log. To keep the cost
// independent of the catalog's size, a scan visits at most sampledKeys keys, and expired requests stay. The result may
// be wrong, so there is none.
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
