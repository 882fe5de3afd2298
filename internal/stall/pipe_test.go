//go:build unix

package stall_test

import (
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/internal/stall"
)

func TestAPipeMayWaitForAPerson(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pin")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		pin, err := stall.Read(t.Context(), pipe, func(string) (string, error) {
			time.Sleep(time.Hour) // of the bubble's clock
			return "typed", nil
		})
		if pin != "typed" || err != nil {
			t.Errorf("%q, %v", pin, err)
		}
	})
}
