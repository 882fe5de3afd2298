package fsm

// scripts/replay.sh adds this file to a copy of the package, in which it has renamed the two methods below. So every entry that a test
// applies is recorded, in the source of any release, and the state machine needs no hook of its own.

// Observed is an entry that a machine has applied.
type Observed struct {
	Machine       *Machine
	Before, After *State
	Index         uint64
	Entry         []byte
	Alone         bool
	Result        Result
	Events        []Event
}

// Observe hears of every entry that did not stop its machine.
var Observe = func(Observed) {}

// maxObserved ends the recording of a long log, because each digest takes time in proportion to the state.
const maxObserved = 400

// AtLevel returns a copy of the state at another feature level.
func (s *State) AtLevel(level uint32) *State {
	next := s.copy()
	next.cluster.FeatureLevel = level
	return next
}

func (m *Machine) Apply(index uint64, data []byte) (Result, []Event, error) {
	if index > maxObserved {
		return m.unobservedApply(index, data)
	}
	before := m.work.copy()
	r, events, err := m.unobservedApply(index, data)
	if err == nil {
		Observe(Observed{m, before, m.work.copy(), index, data, false, r, events})
	}
	return r, events, err
}

func (m *Machine) ApplyAlone(index uint64, e Entry) (Result, []Event) {
	before := m.work.copy()
	r, events := m.unobservedApplyAlone(index, e)
	if data, err := EncodeEntry(e); err == nil && index <= maxObserved {
		Observe(Observed{m, before, m.work.copy(), index, data, true, r, events})
	}
	return r, events
}
