package testgate

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// Missing skips a test because this machine lacks something that the test needs. Under scripts/test.sh, it fails the test instead.
func Missing(t testing.TB, what string) {
	t.Helper()
	if currentPart() != "" {
		t.Fatalf("this test needs %s", what)
	}
	t.Skipf("this test needs %s", what)
}

const howToInstall = ", which ./scripts/packages.sh installs"

// NeedProgram calls Missing, which ends the test, unless all of the named programs are in PATH.
func NeedProgram(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, name+howToInstall)
		}
	}
}

// NeedFile returns the first file that matches one of the glob patterns. If no file matches, it ends the test with a message that names the
// Debian package to install.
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
