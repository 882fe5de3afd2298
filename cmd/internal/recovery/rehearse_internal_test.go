package recovery

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

func TestARehearsalBlamesTheBackupOnlyForDamage(t *testing.T) {
	var done Rehearsed
	generated, imported := fsm.KeyVersion{Version: 1}, fsm.KeyVersion{Version: 1, Imported: true}
	for _, c := range []struct {
		added     FailedKey
		says, try string
	}{
		{failedKey("odd", imported, hsm.ErrMaterial), "the shares fit", "rehearse on a device"},
		{failedKey("novel", generated, hsm.ErrUnsupported), "token rejects 2", "rehearse on a device"},
		{failedKey("miswrapped", generated, hsm.ErrMaterial), "1 key versions cannot be unwrapped", "help key-damaged"},
		{failedKey("torn", imported, hsm.ErrWrappedKey), "2 key versions cannot be unwrapped", "keep your older backups"},
	} {
		done.Failed = append(done.Failed, c.added)
		err := done.Err()
		try := kind.Metadata(err)[kind.MetaTry]
		if kind.Of(err) != kind.NotVerified || !strings.Contains(err.Error(), c.says) || !strings.Contains(try, c.try) {
			t.Errorf("with %s: %v; try %s", c.added.Key, err, try)
		}
	}
}
