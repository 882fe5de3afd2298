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
