package control

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/replica"
)

// pausedMachine has correct clocks, and is paused for a day just before one of their readings.
type pausedMachine struct {
	readingsLeft int
	passed       time.Duration
}

func (m *pausedMachine) elapsed() time.Duration {
	m.readingsLeft--
	if m.readingsLeft == 0 {
		m.passed += 24 * time.Hour
	}
	return m.passed
}

func (m *pausedMachine) now() time.Time { return time.Unix(1e9, 0).Add(m.elapsed()) }

func TestAPauseIsNotTakenForAWrongClock(t *testing.T) {
	j, err := journal.Open(t.TempDir(), datakey.New([datakey.Size]byte{}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = j.Close() }()
	for reading := 1; ; reading++ {
		var machine pausedMachine
		p := New(Config{Node: "n1", Replica: replica.New(replica.Config{Journal: j}), Now: machine.now, Elapsed: machine.elapsed})
		p.Clock.kept.begin(machine.now(), p.State())
		machine.readingsLeft = reading

		p.Clock.tendTime(t.Context())
		offsets, kept := p.Clock.clockOffsets(t.Context(), []fsm.Node{{ID: "n1"}})
		if none := []time.Duration{0}; !slices.Equal(offsets, none) || !slices.Equal(kept, none) {
			t.Errorf("after a pause before reading %d, the clock is off by %v, and the kept time by %v", reading, offsets, kept)
		}
		if machine.passed == 0 {
			return // every reading has had its pause
		}
	}
}
