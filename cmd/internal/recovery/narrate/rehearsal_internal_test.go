package narrate

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/recovery"
)

func TestARehearsalWithOnlyTheClustersOwnKeysWarns(t *testing.T) {
	var out strings.Builder
	Rehearsed(&out, recovery.Rehearsed{Keys: 1, Opened: 1})
	if !strings.Contains(out.String(), "warning: the rehearsal opened none of your keys") || strings.Contains(out.String(), "succeeded") {
		t.Error(&out)
	}
}
