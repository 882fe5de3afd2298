package wholefile_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/internal/wholefile"
)

// TestAFileAppearsWhole: who dies while it is written, or looks meanwhile, leaves or finds the whole file or none.
func TestAFileAppearsWhole(t *testing.T) {
	path := filepath.Join(t.TempDir(), "card")
	content := bytes.Repeat([]byte("0123456789abcdef"), 1<<21)
	written := make(chan error, 1)
	go func() { written <- wholefile.Create(path, content, 0o644) }()
	for {
		if info, err := os.Stat(path); err == nil && info.Size() != int64(len(content)) {
			t.Fatalf("it is there with %d of %d bytes", info.Size(), len(content))
		}
		select {
		case err := <-written:
			if err != nil {
				t.Fatal(err)
			}
			if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o644 || info.Size() != int64(len(content)) {
				t.Errorf("%v, %v", info, err)
			}
			if err := wholefile.Create(path, []byte("another"), 0o600); !errors.Is(err, fs.ErrExist) {
				t.Errorf("a second time: %v", err)
			}
			if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 1 {
				t.Errorf("left behind: %v, %v", left, err)
			}
			return
		default:
		}
	}
}

// TestWhatACrashLeft: the next writer of the same file takes over its draft, however long it was, and nothing of it shows.
func TestWhatACrashLeft(t *testing.T) {
	for name, write := range map[string]func(path string) error{
		"create":  func(path string) error { return wholefile.Create(path, []byte("new"), 0o640) },
		"replace": func(path string) error { return wholefile.Replace(path, []byte("new")) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "key")
			if err := os.WriteFile(filepath.Join(dir, ".key.new"), []byte(strings.Repeat("half a secret", 100)), 0o644); err != nil {
				t.Fatal(err)
			}
			if err := write(path); err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(path); err != nil || string(got) != "new" {
				t.Errorf("%q, %v", got, err)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
				t.Errorf("left behind: %v, %v", left, err)
			}
		})
	}
}

// TestOneWriter: a draft that another process is writing is neither taken over nor removed, and the file stays as it was.
func TestOneWriter(t *testing.T) {
	dir := t.TempDir()
	path, draft := filepath.Join(dir, "key"), filepath.Join(dir, ".key.new")
	if err := wholefile.Replace(path, []byte("old")); err != nil {
		t.Fatal(err)
	}
	other, err := os.OpenFile(draft, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := unix.Flock(int(other.Fd()), unix.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if err := wholefile.Replace(path, []byte("new")); err == nil || !strings.Contains(err.Error(), "another process") {
		t.Errorf("replacing: %v", err)
	}
	wholefile.DropDraft(path)
	if _, err := os.Stat(draft); err != nil {
		t.Errorf("the other's draft: %v", err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "old" {
		t.Errorf("%q, %v", got, err)
	}
}

// TestNoPlace: a folder that is not there is an error, and makes none.
func TestNoPlace(t *testing.T) {
	path := filepath.Join(t.TempDir(), "none", "key")
	for name, err := range map[string]error{"create": wholefile.Create(path, nil, 0o600), "replace": wholefile.Replace(path, nil)} {
		if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestWhereOneCanWrite is answered without a change to what is there.
func TestWhereOneCanWrite(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a")
	if err := wholefile.Replace(path, []byte("precious")); err != nil {
		t.Fatal(err)
	}
	if err := wholefile.Writable(path); err != nil {
		t.Error(err)
	}
	content, err := os.ReadFile(path)
	if left, failed := os.ReadDir(dir); err != nil || failed != nil || len(left) != 1 || string(content) != "precious" {
		t.Errorf("%q with %v beside it: %v, %v", content, left, err, failed)
	}
	err = wholefile.Write(path, func(io.Writer) error {
		if err := wholefile.Writable(path); err != nil {
			t.Errorf("while another one writes: %v", err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	for _, place := range []string{filepath.Join(dir, "none", "a"), dir} {
		if err := wholefile.Writable(place); err == nil {
			t.Errorf("%s can be written", place)
		}
	}
}

// TestAMountedFileIsNotReplaced: container engines mount single files, and a rename over one fails. /etc/hosts and the like are such files in a container; elsewhere root makes one.
func TestAMountedFileIsNotReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a file")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := wholefile.Writable(path); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount(path, path, "", unix.MS_BIND, ""); err != nil {
		t.Skipf("only root mounts: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(path, 0) })
	if err := wholefile.Writable(path); err == nil || !strings.Contains(err.Error(), "mount the folder") {
		t.Errorf("a mounted file: %v", err)
	}
	if err := wholefile.Replace(path, []byte("x")); err == nil {
		t.Error("and it can be replaced")
	}
}

// TestAPlantedDraftGetsNothing: whoever has put it there may have it open.
func TestAPlantedDraftGetsNothing(t *testing.T) {
	dir := t.TempDir()
	planted, err := os.Create(filepath.Join(dir, ".key.new"))
	if err != nil {
		t.Fatal(err)
	}
	defer planted.Close()
	if err := wholefile.Create(filepath.Join(dir, "key"), []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	if seen, err := io.ReadAll(planted); err != nil || len(seen) > 0 {
		t.Errorf("%q, %v", seen, err)
	}
}

// TestAWrittenFileIsUnlocked: between fork and exec, a child process has a duplicate of the draft's descriptor. The draft's lock must not
// stay on the finished file, which conclave bulk locks next.
func TestAWrittenFileIsUnlocked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results")
	err := wholefile.CreateBy(path, func(w io.Writer) error {
		child, err := unix.Dup(int(w.(*os.File).Fd()))
		t.Cleanup(func() { _ = unix.Close(child) })
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		t.Errorf("locking the finished file: %v", err)
	}
}
