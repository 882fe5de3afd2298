package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-vault/conclave/internal/filelock"
)

// ProgramVariable names the environment variable that holds the absolute path of a program that is already built. The file must be
// called conclave, because scripts find it through PATH.
const ProgramVariable = "CONCLAVE_TEST_PROGRAM"

// buildLimit allows for an empty compiler cache on a busy machine.
const buildLimit = 30 * time.Minute

// The working directory is read before a test can change it.
var startDir, errStartDir = os.Getwd()

// Root returns the top directory of the checkout in which this process was started.
func Root() (string, error) {
	if errStartDir != nil {
		return "", errStartDir
	}
	for dir := startDir; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "e2e", "harness")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("%s is not inside a checkout of Conclave", startDir)
		}
	}
}

// Program returns the absolute path of the conclave program under test. That is the one in [ProgramVariable] if it is set. Otherwise
// the first call builds the checkout with Go's default flags.
func Program(ctx context.Context) (string, error) {
	path := os.Getenv(ProgramVariable)
	if path == "" {
		return build(ctx, "default")
	}
	if !filepath.IsAbs(path) || filepath.Base(path) != "conclave" {
		return "", fmt.Errorf("%s must be the absolute path of a file called conclave, not %q", ProgramVariable, path)
	}
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%s: %w", ProgramVariable, err)
	}
	return path, nil
}

// RaceProgram builds the program with the race detector, and returns its absolute path. It ignores [ProgramVariable].
func RaceProgram(ctx context.Context) (string, error) { return build(ctx, "race", "-race") }

var (
	building sync.Mutex
	built    = map[string]string{} // the path of each variant that this process has built
)

// build keeps the program in the checkout's .cache, where Go does not link it again while it is up to date.
func build(ctx context.Context, variant string, flags ...string) (_ string, err error) {
	building.Lock()
	defer building.Unlock()
	if path, ok := built[variant]; ok {
		return path, nil
	}
	root, err := Root()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(root, ".cache", "harness", variant)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(dir + ".lock") // `go test` runs the tests of several packages at the same time
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, filelock.Close(lock)) }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("locking %s: %w", lock.Name(), err)
	}
	path := filepath.Join(dir, "conclave")
	args := append(append([]string{"build", "-o", path}, flags...), "./cmd/conclave")
	if _, err := (Shell{Dir: root, Limit: buildLimit}).Output(ctx, "go", args...); err != nil {
		return "", fmt.Errorf("building the program: %w", err)
	}
	built[variant] = path
	return path, nil
}
