package system_test

import (
	"errors"
	"os/exec"
	"testing"

	"github.com/conclave-vault/conclave/vault/system"
)

// TestAWindowsUser in cmd/e2e runs this file under Wine.

func TestTheShellGetsALineAsItWasWritten(t *testing.T) {
	out, err := system.Shell(t.Context(), `echo "a  b"&& exit 3`).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || string(out) != "\"a  b\"\r\n" {
		t.Errorf("it printed %q: %v", out, err)
	}
}

func TestNoHandleIsTakenForADescriptor(t *testing.T) {
	if _, err := system.Inherited(4, "secret"); err == nil {
		t.Error("descriptor 4 was accepted")
	}
}
