package nodesocket

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/transport"
)

// TestHealthSocketErrors name the path, also where the kernel saw another one.
func TestHealthSocketErrors(t *testing.T) {
	for _, depth := range []int{0, 2} {
		dir := filepath.Join(t.TempDir(), strings.Repeat(strings.Repeat("d", 100)+"/", depth), "absent")
		_, err := Listen(dir)
		if !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), dir) {
			t.Errorf("listening: %v", err)
		}
		if _, err := dialHealth(t.Context(), dir); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), dir) {
			t.Errorf("dialling: %v", err)
		}
	}
	taken := t.TempDir()
	if err := os.MkdirAll(filepath.Join(taken, datadir.HealthFile, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(taken); err == nil || !strings.Contains(err.Error(), "health socket of an earlier process") {
		t.Errorf("in the place of a folder: %v", err)
	}
}

// TestHealthEndsWithAnError when its socket does: the node must not go on without it unseen.
func TestHealthEndsWithAnError(t *testing.T) {
	l, err := Listen(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	h := New(l, new(transport.Health), "", nil)
	l.Close()
	if err := h.Run(t.Context()); !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
}
