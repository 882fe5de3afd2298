package backup_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/vault/custody/backup"
)

func TestADirectoryIsNotCalledTruncated(t *testing.T) {
	_, err := backup.Open(t.TempDir())
	if !errors.Is(err, backup.ErrBackup) || !strings.Contains(err.Error(), "conclave backup verify DIR") {
		t.Errorf("opening a directory: %v", err)
	}
}
