package releases_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// checkout makes a small repository with one commit, changes into it, and returns that commit. Its program prints "released".
func checkout(t *testing.T) releases.Release {
	t.Helper()
	testgate.NeedProgram(t, "git")
	t.Chdir(t.TempDir())
	write(t, "go.mod", "module example\n")
	write(t, "cmd/e2e/releases/doc.go", "package releases\n")
	write(t, "cmd/conclave/main.go", "package main\n\nfunc main() { print(\"released\") }\n")
	output(t, "git", "init", "--quiet")
	output(t, "git", "add", ".")
	output(t, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false", "commit", "-m", "release")
	return releases.Release{Commit: output(t, "git", "rev-parse", "HEAD")}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}

func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestTheCommitIsBuiltOnce(t *testing.T) {
	release := checkout(t)
	write(t, "cmd/conclave/main.go", "the working tree is not what gets built")
	built := make([]os.FileInfo, 4)
	var callers sync.WaitGroup
	for i := range built {
		callers.Go(func() {
			program, err := release.Program(t.Context())
			if err == nil {
				built[i], err = os.Stat(program)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	for _, file := range built {
		if !os.SameFile(file, built[0]) {
			t.Fatal("callers got different files")
		}
	}
	program, err := release.Program(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := output(t, program); got != "released" {
		t.Errorf("the program prints %q", got)
	}
}

func TestMissingHistoryIsAnError(t *testing.T) {
	checkout(t)
	for range 2 { // the first failure must not leave a result behind
		if _, err := releases.Level1.Program(t.Context()); !errors.Is(err, releases.ErrNoHistory) || !strings.Contains(err.Error(), "1f413370") {
			t.Fatalf("got %v", err)
		}
	}
}
