package compose_test

import (
	"os"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
)

// No test here is short, because each needs a Docker engine.
func TestMain(m *testing.M) { os.Exit(testgate.Long(m).AllBut().Run()) }
