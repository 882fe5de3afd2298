package rig

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// StartWithClock is Start for a test that calls Idle. Every conclave process of the cluster and of its shell follows one clock.
func StartWithClock(t testing.TB, args ...string) *Cluster {
	t.Helper()
	program, err := harness.Program(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	clock, err := harness.NewClock(t.Context(), program, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	launchers := filepath.Dir(clock.Program)

	// conclave dev runs its nodes from DIR/bin, and the clock affects only the program at the path of its own copy.
	dir := filepath.Join(t.TempDir(), "dev")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(launchers, "copy"), filepath.Join(dir, "bin")); err != nil {
		t.Fatal(err)
	}
	c := start(t, clock.Program, dir, args)
	c.clock = clock
	c.Run(t, `export PATH="`+launchers+`:$PATH"`)
	return c
}

// Idle lets time pass, and waits until all nodes serve again. Foreign programs stay in the present, so after ten days in all,
// or after a node's restart, they may reject the node's new certificate as not yet valid.
func (c *Cluster) Idle(t testing.TB, d time.Duration) {
	t.Helper()
	c.clock.Advance(d)
	c.Leader(t)
}
