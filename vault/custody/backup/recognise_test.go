package backup_test

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/vault/custody/backup"
)

func TestRecogniseTakesNoOtherFileForABackup(t *testing.T) {
	zipped := func(manifest string) []byte {
		var b bytes.Buffer
		archive := zip.NewWriter(&b)
		member := must(archive.CreateHeader(&zip.FileHeader{Name: "manifest.json"}))
		if _, err := io.WriteString(member, manifest); errors.Join(err, archive.Close()) != nil {
			t.Fatal("the archive cannot be written")
		}
		return b.Bytes()
	}
	dir := t.TempDir()
	for name, c := range map[string]struct {
		content []byte
		want    bool
	}{
		"a newer layout":      {zipped(`{"conclave_backup": 99}`), true},
		"a browser extension": {zipped(`{"manifest_version": 3}`), false},
		"a manifest alone":    {[]byte(`{"conclave_backup": 1}`), false},
		"empty":               {nil, false},
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, c.content, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := backup.Recognise(path); got != c.want || err != nil {
			t.Errorf("%s: %t, %v", name, got, err)
		}
	}
	if got, err := backup.Recognise(dir); got || err != nil {
		t.Errorf("a directory: %t, %v", got, err)
	}
}
