package advice_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestADestructionWithoutADateIsExplained(t *testing.T) {
	got := advice.HeldDestructions(&vaultpb.Key{Name: "k", Versions: []*vaultpb.KeyVersion{
		{Version: 1, State: "destroy-scheduled", DestroyAt: timestamppb.Now()},
		{Version: 2, State: "destroy-scheduled"}, {Version: 3, State: "active"},
	}})
	if len(got) != 1 || !strings.Contains(got[0], "a restore") || !strings.Contains(got[0], "(conclave key destroy k --version 2)") {
		t.Errorf("%q", got)
	}
}

func TestOnlyABriefGapIsCalledNoObstacle(t *testing.T) {
	for _, brief := range []bool{true, false} {
		answer := advice.Dependants{Items: []*vaultpb.VersionDependants{{Gaps: []*vaultpb.RecordGap{{Brief: brief}}}}}
		if got := answer.Gaps()[0].Details[0]; strings.Contains(got, "does not prevent a retirement") != brief {
			t.Errorf("brief %t: %s", brief, got)
		}
	}
}
