package audit

import (
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestALineSaysHowManyRefusalsWereOnlyCounted(t *testing.T) {
	use := &vaultpb.Use{Outcome: "refused", Missing: 338}
	if got := useOutcome(cli.Message(use.ProtoReflect())); got != "refused (338 earlier refusals on this node were only counted)" {
		t.Errorf("it is shown as %q", got)
	}
}

func TestALineSaysHowManyUsesItStandsFor(t *testing.T) {
	for count, want := range map[uint64]string{0: "done", 1: "done", 1000: "1000 uses done"} {
		use := &vaultpb.Use{Outcome: "done", Count: count}
		if got := useOutcome(cli.Message(use.ProtoReflect())); got != want {
			t.Errorf("a count of %d is shown as %q", count, got)
		}
	}
}
