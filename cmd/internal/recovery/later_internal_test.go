package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy/legacytest"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

func TestARestoreIdentifiesALogOfF15aee9(t *testing.T) {
	dir := filepath.Join(legacytest.Unpack(t), "n1", "data")
	before := filesIn(t, dir)
	for _, log := range []string{dir, filepath.Join(dir, datadir.JournalDir)} {
		_, err := openLater(log, backup.Manifest{}, nil)
		if !errors.Is(err, datadir.ErrOlder) || !strings.Contains(err.Error(), "release 0.1") {
			t.Errorf("--log %s: %v", log, err)
		}
	}
	if after := filesIn(t, dir); !maps.Equal(before, after) {
		t.Errorf("the directory had %v, and has %v", before, after)
	}
}

func filesIn(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := d.Info()
			if err == nil {
				all[path] = fmt.Sprint(info.Size(), info.ModTime())
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}
