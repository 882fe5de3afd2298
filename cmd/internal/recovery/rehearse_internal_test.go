package recovery

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

func TestARehearsalBlamesTheBackupOnlyForDamage(t *testing.T) {
	var done Rehearsed
	for _, c := range []struct {
		added     FailedKey
		says, try string
	}{
		{failedKey("odd", 1, hsm.ErrMaterial), "the shares fit", "rehearse on a device"},
		{failedKey("novel", 1, hsm.ErrUnsupported), "token rejects 2", "rehearse on a device"},
		{failedKey("torn", 1, hsm.ErrWrappedKey), "belongs to torn", "another backup"},
	} {
		done.Failed = append(done.Failed, c.added)
		err := done.Err()
		try := kind.Metadata(err)[kind.MetaTry]
		if kind.Of(err) != kind.NotVerified || !strings.Contains(err.Error(), c.says) || !strings.Contains(try, c.try) {
			t.Errorf("with %s: %v; try %s", c.added.Key, err, try)
		}
	}
}
