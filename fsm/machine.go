package fsm

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
)

// Machine applies entries to a working copy and publishes states. Any goroutine may call State and Applied;
// one goroutine calls all other methods.
type Machine struct {
	work      *State
	published atomic.Pointer[State]
	applied   atomic.Uint64
}

// New returns a machine with the empty state, published.
func New() *Machine {
	m := &Machine{work: newState()}
	m.Publish()
	return m
}

// Continue returns a machine that goes on from a state.
func Continue(s *State) *Machine {
	m := &Machine{work: s.copyPublished()}
	m.Publish()
	return m
}

// State is the one published last.
func (m *Machine) State() *State { return m.published.Load() }

// Applied is the index of the state published last. It is stored after that state can be seen, so whoever reads an index here
// finds everything up to it in State.
func (m *Machine) Applied() uint64 { return m.applied.Load() }

// Publish makes all that was applied visible at once. Its cost does not depend on what the state holds; call it once a batch,
// before any result of the batch is answered.
func (m *Machine) Publish() *State {
	s := m.work.copy()
	m.published.Store(s)
	m.applied.Store(s.applied)
	return s
}

// LastIndex is the index of the last entry that was applied, published or not.
func (m *Machine) LastIndex() uint64 { return m.work.applied }

// Unpublished returns the state after the last entry that was applied, without making it visible to readers.
func (m *Machine) Unpublished() *State { return m.work.copy() }

// Apply applies one entry to the working copy, which nobody sees before Publish. Indexes must rise; one that does not is a
// broken invariant of the caller and panics.
//
// The error means "stop the node": ErrUnknownEntry. Everything else is a Result, equal on every replica: bytes that are no
// entry yield CodeInvalid. The events are the leaves to append to the journal, in order; a refused entry yields none, save
// the abort of a ceremony whose time had run out (see expire), and the opening or the end of a ChangeRequest.
func (m *Machine) Apply(index uint64, data []byte) (Result, []Event, error) {
	if index <= m.work.applied {
		panic(fmt.Sprintf("fsm: applying index %d after %d", index, m.work.applied))
	}
	e, err := DecodeEntry(data)
	if errors.Is(err, ErrUnknownEntry) {
		return Result{}, nil, fmt.Errorf("applying index %d: %w", index, err)
	}
	m.work.applied = index
	if err != nil {
		return refused(err, index), nil, nil
	}
	m.work.advance(e.Time)
	x := &execution{state: m.work, entry: e, deed: DeedOf(e.Command), index: index}
	result := x.run()
	m.work.checksumNewRecords()
	if x.stop != nil {
		return Result{}, nil, fmt.Errorf("applying index %d: %w", index, x.stop)
	}
	return result, x.events, nil
}

// ApplyAlone applies a command to the state of a cluster of which no node runs: BeginEpoch, and after it what was taken away since, as the lifecycle log
// has it (Event.Command). It needs no request id, and what it restricts is in force at once.
func (m *Machine) ApplyAlone(index uint64, e Entry) (Result, []Event) {
	if index <= m.work.applied {
		panic(fmt.Sprintf("fsm: applying index %d after %d", index, m.work.applied))
	}
	return m.alone(index, e, 0).settled()
}

// alone prepares an entry for a state that nobody serves. First is when the lost epoch had it, see TakeAgain.
func (m *Machine) alone(index uint64, e Entry, first Time) *execution {
	m.work.applied = index
	m.work.advance(e.Time)
	return &execution{state: m.work, entry: e, deed: DeedOf(e.Command), index: index, alone: true, first: first}
}

// settled runs an entry of which nobody has to hear.
func (x *execution) settled() (Result, []Event) {
	result := x.run()
	if b, opened := deref(x.state.barriers.Get(x.index)); opened {
		b.settle(x, nil)
	}
	return result, x.events
}

// advance: the log's time never goes back, whatever a new leader's clock says.
func (s *State) advance(t Time) {
	if t.After(s.now) {
		s.silence = s.LastSilence(t)
		s.now = t
	}
}

// Preview says what applying a stamped entry next would yield, and whether the lifecycle log would have an event of it. It works on a copy and changes nothing; by the
// time the entry is applied the answer may be another.
func (s *State) Preview(e Entry) (r Result, logged bool) {
	x := s.scratch(e)
	r = x.run()
	return r, len(x.events) > 0
}

// scratch prepares an entry for a copy of a published state.
func (s *State) scratch(e Entry) *execution {
	return s.copyPublished().prepareNext(e)
}

// prepareNext prepares an entry at the next index of a state that only the caller uses.
func (s *State) prepareNext(e Entry) *execution {
	s.applied++
	s.advance(e.Time)
	return &execution{state: s, entry: e, deed: DeedOf(e.Command), index: s.applied}
}

// Restore replaces everything by a snapshot, verified first, and publishes it. On an error nothing has changed.
func (m *Machine) Restore(r io.Reader) error {
	s, err := readSnapshot(r)
	if err != nil {
		return err
	}
	s.damage = m.work.damage // memory that has failed once is not trusted again before a restart
	s.servingSince = m.work.servingSince
	m.work = s
	m.Publish()
	return nil
}

// refused turns a command's error into its result. Errors of validators are CodeInvalid.
func refused(err error, index uint64) Result {
	if r, ok := errors.AsType[*refusal](err); ok {
		return Result{Code: r.code, Message: r.message, Index: index, Request: r.request, RetryAfter: r.retryAfter}
	}
	return Result{Code: CodeInvalid, Message: err.Error(), Index: index}
}
