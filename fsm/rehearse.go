package fsm

const (
	// sampledKeys is the largest number of keys that a scan visits during Rehearse. Scanning that many takes less time than committing an
	// entry.
	sampledKeys = 4096
	// maxRehearsed limits how many key creations rehearseCreation runs on the same copy of the state. Without a limit, the copy would keep
	// growing while no entry commits.
	maxRehearsed = 64
)

// Rehearse runs an entry on a copy of the state, so that an entry which would panic does so before it is in the log. The entry must already
// be stamped with its time.
//
// To keep the cost independent of the number of keys, a scan visits at most sampledKeys keys, and expired requests are not removed. The
// result of the run may therefore be wrong, so Rehearse does not return it.
func (s *State) Rehearse(e Entry) {
	switch e.Command.(type) {
	case CreateKey, CreateObject:
		s.rehearseCreation(e)
	default:
		s.scratch(e).rehearse()
	}
}

// rehearseCreation rehearses an entry that creates a key. Copying tree nodes is most of a rehearsal's cost, so it reuses the copy of the
// state that the previous creation left behind.
//
// That copy contains earlier creations, which may never commit and which could block this entry. If the entry does not succeed there, it
// therefore runs again on a new copy. Only one caller uses a copy at a time, and a copy is discarded after a panic.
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

// rehearse runs the entry, with scans limited to sampledKeys keys. It returns false if the entry was refused, or if it only repeated an
// earlier entry.
func (x *execution) rehearse() bool {
	x.state.sampled = true
	return x.run().Code == CodeOK && len(x.events) > 0
}
