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
		for _, want := range []string{
			"could be paid again", "up to an hour", "whole absence", "current database", "no refusal frees", "must mark",
		} {
			if strings.Contains(text, want) != (wallets != nil) {
				t.Errorf("with the wallets %v, looking for %q: %s", wallets, want, &out)
			}
		}
	}
}

func TestASurvivorIsComparedWithTheBackups(t *testing.T) {
	var out strings.Builder
	To(&out)(recovery.Extent{Epoch: 2, Events: 41})
	To(&out)(recovery.WitnessPromoted{})
	for _, want := range []string{"epoch 2, 41 events", "conclave backup verify", "keep this node's data directory", "get the master key"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, &out)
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

func TestChangesAreWordedAsInTheLog(t *testing.T) {
	issued := fsm.Event{
		Action: "certificate.issue", Actor: fsm.ActorOf("c", fsm.RoleAdministrator, "job"), To: "valid",
		Detail: "role=user name=job not_after=2027-04-03T16:44:56.000Z key=sha256:81",
	}
	trusted := fsm.Event{Action: "authority.trust", To: "dns:{name}", Detail: "groups=jobs"}
	var kept, lost strings.Builder
	To(&kept)(recovery.AddedAccess{issued, trusted})
	for _, want := range []string{"by administrator/job): job valid until 2027-04-03 16:44 UTC\n", "dns:{name}, groups jobs\n"} {
		if !strings.Contains(kept.String(), want) {
			t.Errorf("want %q in:\n%s", want, &kept)
		}
	}
	To(&lost)(recovery.LostChanges{issued})
	if !strings.Contains(lost.String(), issued.Detail) {
		t.Errorf("a lost change lacks its details:\n%s", &lost)
	}
}
