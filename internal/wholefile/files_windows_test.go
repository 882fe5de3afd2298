package wholefile_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// TestAWindowsUser in cmd/e2e runs this file under Wine.

// folder is not t.TempDir, whose os.RemoveAll fails under Wine 8. It is removed with the Wine prefix.
func folder(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "wholefile")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func holds(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s holds %q (%v), want %q", path, got, err, want)
	}
	if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != 1 {
		t.Errorf("its folder has %v (%v)", entries, err)
	}
}

func TestWindowsRemovesADraftAndKeepsAFile(t *testing.T) {
	dir := folder(t)
	path := filepath.Join(dir, "secret")
	draft := filepath.Join(dir, ".secret.new")
	if err := errors.Join(os.WriteFile(draft, nil, 0o644), wholefile.Create(path, []byte("old"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := wholefile.Create(path, []byte("new"), 0o600); !errors.Is(err, fs.ErrExist) {
		t.Errorf("creating it again: %v", err)
	}
	if _, err := wholefile.ReadPrivate(path, 10); err != nil {
		t.Error(err)
	}
	holds(t, path, "old")
}

func TestWindowsAdmitsOneWriter(t *testing.T) {
	path := filepath.Join(folder(t), "secret")
	err := wholefile.Write(path, func(w io.Writer) error {
		if err := wholefile.Replace(path, []byte("second")); !errors.Is(err, wholefile.ErrBusy) {
			t.Errorf("the second writer: %v", err)
		}
		_, err := io.WriteString(w, "first")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	holds(t, path, "first")
}

func TestWindowsDoesNotReplaceAnOpenFile(t *testing.T) {
	path := filepath.Join(folder(t), "secret")
	if err := wholefile.Replace(path, []byte("old")); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := wholefile.Replace(path, []byte("new")); err == nil || !strings.Contains(err.Error(), "another program has it open") {
		t.Errorf("while it is open: %v", err)
	}
	holds(t, path, "old")
	if err := errors.Join(f.Close(), wholefile.Replace(path, []byte("new"))); err != nil {
		t.Fatal(err)
	}
	holds(t, path, "new")
}

func TestWindowsLocksAFolder(t *testing.T) {
	dir := folder(t)
	first, errFirst := filelock.OpenDir(dir)
	second, errSecond := filelock.OpenDir(dir)
	if err := errors.Join(errFirst, errSecond, filelock.Try(first)); err != nil {
		t.Fatal(err)
	}
	if err := filelock.Try(second); !errors.Is(err, filelock.ErrHeld) {
		t.Errorf("the second lock: %v", err)
	}
	if err := errors.Join(filelock.Close(first), filelock.Try(second), filelock.Close(second)); err != nil {
		t.Error(err)
	}
}
