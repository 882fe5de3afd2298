package advice_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var keptAt = timestamppb.New(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))

// After a restore, a withdrawal may lack the time of its sign-off.
func TestAWithdrawalWithoutItsSignOffKeepsItsCause(t *testing.T) {
	for cause, want := range map[string]string{
		"used": "because it was used", "held": "because its destruction was held", "searched": "named no version",
		"written": "an earlier write", "cancelled": "its destruction was cancelled on",
	} {
		if got := advice.Withdrawal(&vaultpb.VersionFinish{WithdrawnAt: keptAt, WithdrawnFor: cause}); !strings.Contains(got, want) {
			t.Errorf("%s: %s", cause, got)
		}
	}
}

func TestTheReaderWhoKeptAVersionIsNamed(t *testing.T) {
	v := &vaultpb.VersionDependants{
		Finish: &vaultpb.VersionFinish{KeptFor: "read", KeptAt: keptAt},
		Callers: []*vaultpb.VersionCaller{
			{Principal: "spiffe://c/user/late", Action: "key.decrypt", Last: keptAt},
			{Principal: "spiffe://c/user/early", Action: "key.decrypt", Last: timestamppb.New(keptAt.AsTime().AddDate(0, -1, 0))},
		},
	}
	if got := strings.Join(advice.Unmoved(v), ","); got != "late" {
		t.Errorf("the callers are %s", got)
	}
	if got := advice.FinishText(v.GetFinish()); !strings.HasSuffix(got, "because it was read after its data lifetime") {
		t.Error(got)
	}
}

func TestAnAnsweredHoldIsNotBlamedOnARecovery(t *testing.T) {
	got := advice.HeldDestructions(&vaultpb.Key{Name: "k", Versions: []*vaultpb.KeyVersion{{
		Version: 1, State: "destroy-scheduled", ChangedAt: keptAt,
		Finish: &vaultpb.VersionFinish{SignedOffAt: timestamppb.New(keptAt.AsTime().Add(time.Hour))},
	}}})
	if len(got) != 1 || !strings.Contains(got[0], "a hold or a restore") {
		t.Errorf("%q", got)
	}
}

func TestAnInterruptedDestructionSaysIfItNeedsASignOff(t *testing.T) {
	for statement, needs := range map[string]bool{"": true, "data-lifetime": false} {
		got := advice.HeldDestructions(&vaultpb.Key{
			Name: "k", Steps: []*vaultpb.KeyStep{{Step: "retire"}},
			Versions: []*vaultpb.KeyVersion{{Version: 1, State: "destroy-scheduled", Finish: &vaultpb.VersionFinish{Statement: statement}}},
		})
		if len(got) != 1 || strings.Contains(got[0], "only after a new sign-off") != needs {
			t.Errorf("with the statement %q: %q", statement, got)
		}
	}
}
