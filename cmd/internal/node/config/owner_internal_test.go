package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRootDoesNotWriteForOthers(t *testing.T) {
	dir, self := t.TempDir(), uint32(os.Geteuid())
	for _, path := range []string{dir, filepath.Join(dir, "to be made")} {
		if err := checkOwner(path, self); err != nil {
			t.Error(err)
		}
		if err := checkOwner(path, self+1); err == nil || !strings.Contains(err.Error(), "run the command as that user: runuser -u ") {
			t.Errorf("%s: %v", path, err)
		}
	}
	if err := checkOwner(filepath.Join(dir, "no", "folder"), self+1); err != nil {
		t.Error(err)
	}
}
