package migrate_test

import (
	"os"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
)

// No test here is short, because each builds release 0.1 from the git history.
func TestMain(m *testing.M) { os.Exit(testgate.Long(m).AllBut().Run()) }
