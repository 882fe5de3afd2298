package backups

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestRetiringAdvisesARehearsalWithOrWithoutWaiting(t *testing.T) {
	for _, step := range []fsm.Step{fsm.StepErase, fsm.StepDone} {
		if text := retired(&vaultpb.Rotation{Step: string(step)}); !strings.Contains(text, "rehearse a restore") {
			t.Errorf("%s: %s", step, text)
		}
	}
}
