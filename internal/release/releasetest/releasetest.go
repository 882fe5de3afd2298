// Package releasetest checks how a reader refuses data of a newer release.
package releasetest

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/release"
)

// accusation matches the words in which readers report damage or tampering.
var accusation = regexp.MustCompile(`damaged|not verify|was changed|not a whole|not valid|not right|are not an event|evidence`)

// Refused fails the test unless err names a newer release and the next step, speaks of no damage, and matches class, which may be nil.
func Refused(t testing.TB, what string, err, class error) {
	t.Helper()
	switch {
	case err == nil:
		t.Errorf("%s is accepted", what)
	case !strings.Contains(err.Error(), release.ErrNewer.Error()), accusation.MatchString(err.Error()):
		t.Errorf("%s is misdiagnosed: %v", what, err)
	case class != nil && !errors.Is(err, class):
		t.Errorf("%s is not refused as %q: %v", what, class, err)
	}
}
