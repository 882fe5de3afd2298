package e2e_test

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// program is the binary under test. long asks for the slower forms.
var (
	program string
	long    = os.Getenv("CONCLAVE_LONG") == "1"
)

func TestMain(m *testing.M) {
	find := harness.Program
	if long {
		find = harness.RaceProgram
	}
	var err error
	if program, err = find(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// The short tests are a user's first hour, and the recovery that the security model cites.
	os.Exit(testgate.Long(m).AllBut("TestCommon", "TestSealedUntilCustodiansCome", "TestAllIsLost").Run())
}
