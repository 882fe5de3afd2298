//go:build unix

package soft

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCloseUnlocksDespiteAChild: between fork and exec, a child process has a duplicate of every descriptor.
func TestCloseUnlocksDespiteAChild(t *testing.T) {
	path, pin := filepath.Join(t.TempDir(), "token"), []byte("a long enough PIN")
	token, err := Create(path, pin, Options{Argon2: Argon2{Time: 1, MemoryKiB: 64, Threads: 1}})
	if err != nil {
		t.Fatal(err)
	}
	child, err := unix.Dup(int(token.lock.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(child) }()
	if err := token.Close(); err != nil {
		t.Fatal(err)
	}
	if token, err = Open(path, pin, Options{}); err != nil {
		t.Fatalf("opening the closed token: %v", err)
	}
	if err := token.Close(); err != nil {
		t.Fatal(err)
	}
}
