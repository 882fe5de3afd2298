package backup_test

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// edited replaces a text in the manifest of a backup.
func edited(t *testing.T, file []byte, old, with string) []byte {
	t.Helper()
	in, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	var result bytes.Buffer
	out := zip.NewWriter(&result)
	for _, member := range in.File {
		r, err1 := member.Open()
		w, err2 := out.CreateHeader(&zip.FileHeader{Name: member.Name, Method: zip.Store})
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		content, err1 := io.ReadAll(r)
		_, err2 = w.Write(bytes.Replace(content, []byte(old), []byte(with), 1))
		if err := errors.Join(err1, err2, r.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	return result.Bytes()
}

func TestABackupOfANewerRelease(t *testing.T) {
	c, whole, m := saved(t)
	var restrictions bytes.Buffer
	if _, err := c.Node("n1").Backups.SaveRestrictions(t.Context(), &restrictions, m.Log.Size); err != nil {
		t.Fatal(err)
	}
	level := func(n uint32) string { return fmt.Sprintf(`"feature_level": %d`, n) }
	for name, file := range map[string][]byte{"a backup": whole, "a file of restrictions": restrictions.Bytes()} {
		for what, edit := range map[string][2]string{
			"a higher layout":                 {`"conclave_backup": 1`, `"conclave_backup": 2`},
			"a layout with other field types": {`"conclave_backup": 1`, `"conclave_backup": 2, "node": {}`},
			"a higher feature level":          {level(levelsOf(t, file).Level), level(fsm.FeatureLevel + 1)},
		} {
			_, err := open(t, edited(t, file, edit[0], edit[1]))
			releasetest.Refused(t, name+" of "+what, err, backup.ErrBackup)
		}
	}
}

type levels struct {
	Level      uint32 `json:"feature_level"`
	StateLevel uint32 `json:"state_feature_level"`
}

func levelsOf(t *testing.T, file []byte) (l levels) {
	t.Helper()
	in, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	text, err := fs.ReadFile(in, "manifest.json")
	if err := errors.Join(err, json.Unmarshal(text, &l)); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestAManifestStatesItsTrueLevel(t *testing.T) {
	c, whole, m := saved(t)
	if got := levelsOf(t, whole); got != (levels{Level: fsm.FeatureLevel}) {
		t.Errorf("a backup has %+v", got)
	}
	var restrictions bytes.Buffer
	if _, err := c.Node("n1").Backups.SaveRestrictions(t.Context(), &restrictions, m.Log.Size); err != nil {
		t.Fatal(err)
	}
	if got := levelsOf(t, restrictions.Bytes()); got != (levels{Level: fsm.FeatureLevel}) {
		t.Errorf("a file of restrictions has %+v", got)
	}
	f, err := open(t, whole)
	if err != nil {
		t.Fatal(err)
	}
	if m = f.Manifest(); m.Level != fsm.FeatureLevel || m.Restorable() != nil {
		t.Errorf("the backup is read at level %d: %v", m.Level, m.Restorable())
	}
	m.Level++
	releasetest.Refused(t, "a restore of the next level", m.Restorable(), backup.ErrBackup)
}
