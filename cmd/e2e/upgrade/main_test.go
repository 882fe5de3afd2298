package upgrade_test

import (
	"os"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
)

// No test here is short, because each builds a release from the git history.
func TestMain(m *testing.M) { os.Exit(testgate.Long(m).AllBut().Run()) }
