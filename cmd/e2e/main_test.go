package e2e_test

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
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
	m.Run()
}
