package client

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/transport/kind"
)

func TestAFileOfANewerRelease(t *testing.T) {
	for _, magic := range []string{"conclave-file/2\n", "conclave-file/10\n"} {
		_, err := readEnvelope(strings.NewReader(magic+"content"), FileKey{})
		releasetest.Refused(t, magic, err, ErrNotVerified)
		if code := kind.ExitCode(err); code != kind.ExitNotVerified {
			t.Errorf("%q: exit code %d", magic, code)
		}
	}
}
