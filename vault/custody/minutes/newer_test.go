package minutes_test

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/vault/custody/minutes"
)

func TestMinutesOfANewerRelease(t *testing.T) {
	_, err := minutes.Verify([]byte(`{"minutes": {"conclave_minutes": 2}}`))
	releasetest.Refused(t, "the file", err, minutes.ErrMinutes)
}
