package testgate

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// Missing ends a test because this machine lacks something that the test needs.
func Missing(t testing.TB, what string) {
	t.Helper()
	if currentPart() != "" {
		t.Fatalf("this test needs %s", what)
	}
	t.Skipf("this test needs %s", what)
}

const howToInstall = ", which ./scripts/packages.sh installs"

// NeedProgram ends the test unless all of the programs are in PATH.
func NeedProgram(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, name+howToInstall)
		}
	}
}

// NeedFile returns the first file that matches one of the patterns. If there is none, it ends the test and names the Debian package.
func NeedFile(t testing.TB, debianPackage string, patterns ...string) string {
	t.Helper()
	for _, pattern := range patterns {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		if len(found) > 0 {
			return found[0]
		}
	}
	Missing(t, debianPackage+howToInstall)
	return ""
}
