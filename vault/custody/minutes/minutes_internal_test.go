package minutes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestMinutesSayThatAbortedSharesOpenTheMaster(t *testing.T) {
	for _, deal := range []*fsm.Deal{nil, {}} {
		r := record{Ceremony: fsm.Ceremony{Purpose: fsm.PurposeCustodians, Phase: fsm.PhaseAborted, Roster: fsm.Roster{Threshold: 2}, Deal: deal}}
		if said := fmt.Sprint(r.exceptions(Minutes{})); strings.Contains(said, "any 2 of its shares open the master") != (deal != nil) {
			t.Errorf("dealt: %t; the exceptions are %s", deal != nil, said)
		}
	}
}

func TestMinutesSayWhichRotationMadeTheMasterPostQuantum(t *testing.T) {
	hybrid := &fsm.Deal{Backup: make([]byte, fsm.HybridBackupKeySize)}
	for _, c := range []struct {
		deal             *fsm.Deal
		ended            fsm.Time
		first, classical bool
	}{{&fsm.Deal{}, 5, false, true}, {hybrid, 10, true, false}, {hybrid, 20, false, false}} {
		r := record{postQuantumSince: 10}
		r.Purpose, r.Phase, r.Deal, r.EndedAt = fsm.PurposeRotation, fsm.PhaseDone, c.deal, c.ended
		said := fmt.Sprint(r.exceptions(Minutes{}))
		if strings.Contains(said, "first post-quantum") != c.first || strings.Contains(said, "not post-quantum") != c.classical {
			t.Errorf("ended at %d: the exceptions are %s", c.ended, said)
		}
	}
}
