package narrate

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
)

func TestTheEntryThatPanicsIsNotToBeRepeated(t *testing.T) {
	var out strings.Builder
	dropped(&out, recovery.Dropped{{Index: 7, Action: fsm.ActionSuspend}, {Index: 8, Action: fsm.ActionSuspend}})
	before, repeat, _ := strings.Cut(out.String(), "Repeat their restrictions")
	if !strings.Contains(before, "entry 7") || !strings.Contains(repeat, "entry 8") {
		t.Errorf("the advice:\n%s", &out)
	}
}

func TestHeldWalletsWarnOfForgottenWithdrawals(t *testing.T) {
	for _, wallets := range [][]fsm.KeyName{nil, {"hot"}} {
		var out strings.Builder
		To(&out)(recovery.Unusable{Named: []fsm.KeyName{"other"}, Wallets: wallets})
		text := strings.Join(strings.Fields(out.String()), " ")
		for _, want := range []string{"could be paid again", "up to an hour", "only broadcast those bytes again"} {
			if strings.Contains(text, want) != (wallets != nil) {
				t.Errorf("with the wallets %v, looking for %q: %s", wallets, want, &out)
			}
		}
	}
}

func TestALostCertificatePointsToThePreviousPair(t *testing.T) {
	for action, want := range map[fsm.Action]bool{"certificate.issue": true, fsm.ActionSuspend: false} {
		var out strings.Builder
		To(&out)(recovery.LostChanges{{Action: action}})
		if strings.Contains(out.String(), ".previous") != want {
			t.Errorf("%s: %s", action, &out)
		}
	}
}
