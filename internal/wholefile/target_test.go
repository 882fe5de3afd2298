package wholefile_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/internal/wholefile"
)

var writers = map[string]func(path, text string) error{
	"create":  func(path, text string) error { return wholefile.Create(path, []byte(text), 0o600) },
	"replace": func(path, text string) error { return wholefile.Replace(path, []byte(text)) },
	"write": func(path, text string) error {
		return wholefile.Write(path, func(w io.Writer) error { _, err := io.WriteString(w, text); return err })
	},
}

func eachWriter(t *testing.T, test func(t *testing.T, dir string, write func(path, text string) error)) {
	for name, write := range writers {
		t.Run(name, func(t *testing.T) { test(t, t.TempDir(), write) })
	}
}

func typeOf(t *testing.T, path string) fs.FileMode {
	t.Helper()
	info, err := os.Lstat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Mode().Type()
}

// TestADeviceStays: a device of the test's own, made like /dev/null, is written to, directly and through a link. Only root may make one, and not with nodev;
// for others the pipe of the next test stands for it.
func TestADeviceStays(t *testing.T) {
	eachWriter(t, func(t *testing.T, dir string, write func(path, text string) error) {
		device, link := filepath.Join(dir, "null"), filepath.Join(dir, "link")
		if err := errors.Join(unix.Mknod(device, unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))), os.WriteFile(device, nil, 0o600), os.Symlink("null", link)); err != nil {
			t.Logf("no device can be made here, only pipes are tested: %v", err)
			return
		}
		for _, path := range []string{device, link} {
			if err := errors.Join(wholefile.Vacant(path), write(path, "secret"), wholefile.Remove(path)); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
		if typeOf(t, device) != fs.ModeDevice|fs.ModeCharDevice || typeOf(t, link) != fs.ModeSymlink {
			t.Error("the device or its link was replaced")
		}
	})
}

func TestAPipeIsWrittenTo(t *testing.T) {
	eachWriter(t, func(t *testing.T, dir string, write func(path, text string) error) {
		path := filepath.Join(dir, "pipe")
		if err := unix.Mkfifo(path, 0o600); err != nil {
			t.Fatal(err)
		}
		reader, err := os.OpenFile(path, os.O_RDWR, 0) // both ends: neither open waits for the other
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		if err := errors.Join(write(path, "secret"), wholefile.Remove(path)); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 6)
		if _, err := io.ReadFull(reader, got); err != nil || string(got) != "secret" || typeOf(t, path) != fs.ModeNamedPipe {
			t.Errorf("%q, %v, %v", got, err, typeOf(t, path))
		}
	})
}

// TestLinksAreFollowed: the file at their end is written, whether it was there or not, and the links stay. The way leads through a
// linked directory and back with "..", which no cleaning of the text finds.
func TestLinksAreFollowed(t *testing.T) {
	eachWriter(t, func(t *testing.T, dir string, write func(path, text string) error) {
		real, link := filepath.Join(dir, "a", "real"), filepath.Join(dir, "link")
		if err := errors.Join(os.MkdirAll(filepath.Join(dir, "a", "b"), 0o700), os.Symlink("a/b", filepath.Join(dir, "b")),
			os.Symlink("b/../second", link), os.Symlink("real", filepath.Join(dir, "a", "second"))); err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"new", "newer"} {
			err := write(link, text)
			if errors.Is(err, fs.ErrExist) && text == "newer" { // create
				err, text = wholefile.Vacant(link), "new"
				if !errors.Is(err, fs.ErrExist) {
					t.Errorf("vacant: %v", err)
				}
				err = nil
			}
			if got, e := os.ReadFile(real); err != nil || e != nil || string(got) != text || typeOf(t, link) != fs.ModeSymlink {
				t.Errorf("%q, %v, %v", got, err, e)
			}
		}
		if err := wholefile.Remove(link); err != nil || typeOf(t, link) != fs.ModeSymlink {
			t.Errorf("removing: %v", err)
		}
		if _, err := os.Lstat(real); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the file at the end of the links: %v", err)
		}
	})
}

// TestAnOpenFileIsContinued: /dev/stdout leads to a descriptor, and that perhaps to a file to which others write too.
func TestAnOpenFileIsContinued(t *testing.T) {
	eachWriter(t, func(t *testing.T, dir string, write func(path, text string) error) {
		path, link := filepath.Join(dir, "log"), filepath.Join(dir, "stdout")
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if err := os.Symlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), link); err != nil {
			t.Fatal(err)
		}
		_, before := f.WriteString("one ")
		err = write(link, "two ")
		_, after := f.WriteString("three")
		if got, e := os.ReadFile(path); string(got) != "one two three" || errors.Join(before, err, after, e) != nil {
			t.Errorf("%q, %v", got, errors.Join(before, err, after, e))
		}
	})
}

func TestWhereNothingCanBeWritten(t *testing.T) {
	eachWriter(t, func(t *testing.T, dir string, write func(path, text string) error) {
		loop := filepath.Join(dir, "loop")
		if err := os.Symlink("loop", loop); err != nil {
			t.Fatal(err)
		}
		for path, want := range map[string]error{dir: wholefile.ErrDirectory, dir + "/": wholefile.ErrDirectory, loop: unix.ELOOP, dir + "/none/": fs.ErrNotExist} {
			if err := write(path, "x"); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", path, err, want)
			}
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
			t.Errorf("left behind: %v, %v", left, err)
		}
	})
}
