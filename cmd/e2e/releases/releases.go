// Package releases has the table of releases, and gives tests the source and the program of each. Both come from git history and are
// kept in .cache/releases in the checkout, so each release is unpacked and built once. Any number of processes may ask at the same time.
//
// Only the slow parts of the test suite may ask for them: the quick run must pass without git history. A commit that the
// history lacks is an error and never a reason to skip, because a skipped compatibility test looks like one that passed.
package releases

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/conclave-vault/conclave/internal/filelock"
)

// ErrNoHistory means that the checkout does not hold the released commit.
var ErrNoHistory = errors.New("this test needs the git history")

// Source returns the directory that holds the release's source. All tests share it: copy what you want to change.
func (r Release) Source(ctx context.Context) (string, error) {
	root, err := checkout()
	if err != nil {
		return "", err
	}
	return once(r.cached(root, "source"), func(dir string) error { return r.unpack(ctx, root, dir) })
}

// Program returns the path of the release's conclave program, built with cgo so that it can use PKCS#11 tokens.
func (r Release) Program(ctx context.Context) (string, error) {
	root, err := checkout()
	if err != nil {
		return "", err
	}
	return once(r.cached(root, "conclave"), func(program string) error {
		source, err := r.Source(ctx)
		if err != nil {
			return err
		}
		// The source lies inside today's checkout, whose commit must not be stamped into the old program.
		build := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-o", program, "./cmd/conclave")
		build.Env = append(os.Environ(), "CGO_ENABLED=1", "GOWORK=off")
		if err := run(build, source); err != nil {
			return fmt.Errorf("building release %s: %w", r.Number, err)
		}
		return nil
	})
}

func (r Release) cached(root, name string) string {
	return filepath.Join(root, ".cache", "releases", r.Commit, name)
}

func (r Release) unpack(ctx context.Context, root, dir string) error {
	if err := run(exec.CommandContext(ctx, "git", "cat-file", "-e", r.Commit+"^{commit}"), root); err != nil {
		return fmt.Errorf("%w, and %s lacks release %s (%.8s); use a full clone, or run git fetch --unshallow (%w)",
			ErrNoHistory, root, r.Number, r.Commit, err)
	}
	archive := dir + ".tar"
	if err := run(exec.CommandContext(ctx, "git", "archive", "--output", archive, r.Commit), root); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return run(exec.CommandContext(ctx, "tar", "-xf", archive), dir)
}

// checkout returns the nearest directory at or above the working directory that holds this package.
func checkout() (string, error) {
	start, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for dir := start; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "e2e", "releases")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("%s is not inside a checkout of Conclave", start)
		}
	}
}

// once returns path, and has create make it first if it does not exist. Create works on a temporary path under a file lock,
// so an interrupted run leaves nothing that a later one could mistake for a result.
func once(path string, create func(temporary string) error) (_ string, err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, filelock.Close(lock)) }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("locking %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return path, err
	}
	scratch, err := os.MkdirTemp(filepath.Dir(path), "partial-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	temporary := filepath.Join(scratch, filepath.Base(path))
	if err := create(temporary); err != nil {
		return "", err
	}
	return path, os.Rename(temporary, path)
}

func run(cmd *exec.Cmd, dir string) error {
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}
