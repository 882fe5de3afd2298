package misuse

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

func oversees(s *fsm.State, c policy.Principal, on fsm.Resource) bool {
	return policy.Authorize(s, c, fsm.ReadMisuse, on) == nil
}

// sees reports whether a caller may know of a record. One without a key needs the right for all keys.
func sees(s *fsm.State, c policy.Principal, m *fsm.Misuse) bool {
	return m.Who != c.ID && oversees(s, c, s.OfKey(m.Key))
}

// catchUpTime bounds the wait for entries that another node has applied. A healthy follower has them within 50 ms.
const catchUpTime = 500 * time.Millisecond

// Open lists the open records that a caller may see, the oldest first. It needs no quorum. It waits briefly for index, the highest
// that any node has applied, so that every node gives the same answer.
func (m *Monitor) Open(ctx context.Context, c policy.Principal, index uint64) (all []*fsm.Misuse) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	_, _ = m.plane.Replica.WaitFor(ctx, func(s *fsm.State) bool { return s.Applied() >= index }) // a node that is cut off shows what it has
	s := m.plane.State()
	for record := range s.Misuses().Open("") {
		if sees(s, c, record) {
			all = append(all, record)
		}
	}
	slices.SortStableFunc(all, func(a, b *fsm.Misuse) int { return cmp.Compare(a.First, b.First) })
	return all
}

// Tried lists the open records of attempts on a version that was scheduled for destruction, as far as a caller may see them.
// A decoy has the same ones as any other key.
func Tried(s *fsm.State, c policy.Principal, key fsm.KeyName, version fsm.Version) (all []*fsm.Misuse) {
	for record := range s.Misuses().Open(fsm.DestructionTried) {
		if record.Key == key && record.Version == version && sees(s, c, record) {
			all = append(all, record)
		}
	}
	return all
}

// Tally is what the metrics say of the open records of one severity.
type Tally struct {
	Open   int
	Raised fsm.Time // the latest; zero if none is open
}

// Tallies count the open records that the caller did not cause. They need no right, because they name no kind, key or identity,
// and a scraper has the weakest credential.
func (m *Monitor) Tallies(c policy.Principal) (critical, warning Tally) {
	for record := range m.plane.State().Misuses().Open("") {
		t := &warning
		if record.Critical() {
			t = &critical
		}
		if record.Who != c.ID {
			t.Open, t.Raised = t.Open+1, max(t.Raised, record.Raised)
		}
	}
	return critical, warning
}

// ShowsDecoy reports whether a key is a decoy, and the caller may know that: they oversee it, and have no open record of touching it.
func (m *Monitor) ShowsDecoy(c policy.Principal, name fsm.KeyName) bool {
	s := m.plane.State()
	if !s.Misuses().Decoy(name) || !oversees(s, c, s.OfKey(name)) {
		return false
	}
	touched := func(record *fsm.Misuse) bool { return record.Who == c.ID && (record.Key == name || record.Folded) }
	m.mu.Lock()
	defer m.mu.Unlock()
	s = m.plane.State() // under the lock, so that a record is pending, being sent or in this state
	unapplied := slices.Collect(maps.Values(m.pending[fsm.DecoyTouched]))
	for i := range m.sending {
		unapplied = append(unapplied, &m.sending[i])
	}
	for _, seen := range unapplied {
		if seen.Kind == fsm.DecoyTouched && touched(seen) && !s.Misuses().IsAlreadyAcknowledged(*seen) {
			return false
		}
	}
	return !slices.ContainsFunc(slices.Collect(s.Misuses().Open(fsm.DecoyTouched)), touched)
}

// Acknowledge closes a record. A caller who may not see it gets the same answer as for an id that does not exist.
func (m *Monitor) Acknowledge(ctx context.Context, c policy.Principal, request fsm.RequestID, id string) (fsm.Result, error) {
	cmd := fsm.AcknowledgeMisuse{ID: id}
	policy.Note(ctx, fsm.ActionOf(cmd))
	s, err := m.plane.Current(ctx)
	if err == nil {
		err = policy.Identify(s, c)
	}
	if err != nil {
		return fsm.Result{}, err
	}
	if record := s.Misuses().Get(id); record == nil || !sees(s, c, record) {
		return fsm.Result{}, fmt.Errorf("%w: conclave alerts lists the events that you may see, with their ids", policy.ErrDenied)
	}
	return m.plane.Order(ctx, c, request, cmd)
}
