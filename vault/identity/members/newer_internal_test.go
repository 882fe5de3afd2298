package members

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/vault/control"
)

func TestAJoinTokenOfANewerRelease(t *testing.T) {
	_, err := ParseJoinToken("conclave-join-2.e30\n")
	releasetest.Refused(t, "the token", err, control.ErrToken)
}
