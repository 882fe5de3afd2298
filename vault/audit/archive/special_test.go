package archive_test

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

func TestAPipeInALogsFolderIsNotWaitedFor(t *testing.T) {
	for name, c := range map[string]struct {
		file string
		read func(dir string) error
	}{
		"an archived file": {"log-key." + strings.Repeat("0", 32) + ".sealed", archive.CheckFiles},
		"a segment": {segment.Name(0, 0), func(dir string) error {
			_, err := archive.OpenEvents(dir, nil)
			return err
		}},
	} {
		dir := t.TempDir()
		if err := syscall.Mkfifo(filepath.Join(dir, c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := c.read(dir); !errors.Is(err, wholefile.ErrSpecial) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
