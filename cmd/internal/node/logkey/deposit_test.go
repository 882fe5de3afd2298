package logkey_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// A link to itself stands for a disk that fails: root cannot read it either.
func TestDepositsThatCannotBeReadAreNotReplaced(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, logkey.DepositFile)
	backup, err := ceremony.BackupKey(bytes.Repeat([]byte{1}, ceremony.SecretSize), "c1", 1, false)
	if err := errors.Join(err, os.Symlink(path, path)); err != nil {
		t.Fatal(err)
	}
	var unread *os.PathError
	if err := new(logkey.Secret).Deposit(dir, backup.Recipient()); !errors.As(err, &unread) || unread.Op != "open" || !errors.Is(err, syscall.ELOOP) {
		t.Errorf("it went on to write: %v", err)
	}
}
