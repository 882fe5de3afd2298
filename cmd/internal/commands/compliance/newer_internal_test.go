package compliance

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
)

func TestAReportOfANewerRelease(t *testing.T) {
	_, err := decode([]byte(`{"report": {"format": "conclave compliance report 2"}}`))
	releasetest.Refused(t, "the report", err, nil)
}
