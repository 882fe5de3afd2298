package wholefile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/conclave-vault/conclave/internal/system"
)

// files_unix.go documents the names that have no comment here.

// createMovable creates a file that can be renamed and removed while it is open. If the mode is private, the file gets a private access
// list as it is created. If the list were set later, anyone who had already opened the file could still read it.
func createMovable(e entry, mode os.FileMode) (*os.File, error) {
	var attributes *windows.SecurityAttributes
	if mode&0o077 == 0 {
		private, err := onlyThisUser()
		if err != nil {
			return nil, err
		}
		attributes = &windows.SecurityAttributes{SecurityDescriptor: private}
		attributes.Length = uint32(unsafe.Sizeof(*attributes))
	}
	return createFile(e.path, readWrite, attributes, windows.CREATE_NEW)
}

func openMovable(e entry) (*os.File, error) {
	return createFile(e.path, readWrite, nil, windows.OPEN_EXISTING)
}

const readWrite = windows.GENERIC_READ | windows.GENERIC_WRITE

// createFile is like os.OpenFile, but also passes FILE_SHARE_DELETE. Without that flag, an open file can be neither renamed nor removed.
func createFile(path string, access uint32, attributes *windows.SecurityAttributes, disposition uint32) (*os.File, error) {
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	name, err := windows.UTF16PtrFromString(path)
	var h windows.Handle
	if err == nil {
		h, err = windows.CreateFile(name, access, share, attributes, disposition,
			windows.FILE_ATTRIBUTE_NORMAL|windows.FILE_FLAG_OPEN_REPARSE_POINT, 0)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(h), path), nil
}

// devices matches the names that Windows 10 treats as a device in every folder, whatever their extension.
var devices = regexp.MustCompile(`(?i)^(con|prn|aux|nul|com[1-9]|lpt[1-9]) *\.`)

// checkName refuses file names that Windows treats specially. A name with a colon would hide the content in an alternate data stream of
// another file. A name that begins like "Con." means a device, so the identity file of a custodian called Con would be written to the
// screen. A device's name without an extension, such as NUL, is taken to be intentional and is accepted.
func checkName(path string) error {
	name := filepath.Base(path)
	if at := strings.IndexAny(name, `<>:"|?*`); at >= 0 {
		return fmt.Errorf("a file name on Windows cannot contain %q", name[at])
	}
	if device := devices.FindStringSubmatch(name); device != nil {
		return fmt.Errorf("a file on Windows cannot be called %s, which is the name of a device", device[1])
	}
	return nil
}

func rename(from, to entry) error { return move(from.path, to.path, windows.MOVEFILE_REPLACE_EXISTING) }

func renameNew(from, to entry) error { return move(from.path, to.path, 0) }

func locate(path string) (entry, error) { return entry{path: path}, nil }

func (e entry) remove() error { return os.Remove(e.path) }

func (e entry) openToRead() (*os.File, error) { return os.Open(e.path) }

func (e entry) syncDir() error { return system.SyncDir(filepath.Dir(e.path)) }

func (e entry) names(f *os.File) bool {
	mine, errMine := f.Stat()
	named, errNamed := os.Stat(e.path)
	return errMine == nil && errNamed == nil && os.SameFile(mine, named)
}

// MkdirAll is os.MkdirAll.
func MkdirAll(dir string, mode os.FileMode) error { return os.MkdirAll(dir, mode) }

// These constants say how often and how soon move tries again. Windows does not replace a file that is open, and virus scanners, indexers
// and other commands often open a file briefly.
const (
	moveTries = 40
	movePause = 50 * time.Millisecond
)

func move(from, to string, flags uint32) error {
	source, errFrom := windows.UTF16PtrFromString(from)
	destination, errTo := windows.UTF16PtrFromString(to)
	if err := cmp.Or(errFrom, errTo); err != nil {
		return err
	}
	for try := 1; ; try++ {
		err := windows.MoveFileEx(source, destination, flags|windows.MOVEFILE_WRITE_THROUGH)
		if !errors.Is(err, windows.ERROR_ACCESS_DENIED) && !errors.Is(err, windows.ERROR_SHARING_VIOLATION) {
			return err
		}
		if try == moveTries {
			return fmt.Errorf("it is read-only, or another program has it open: %w", err)
		}
		time.Sleep(movePause)
	}
}

// follow resolves path if its last element is a symbolic link, and otherwise returns it unchanged. It avoids EvalSymlinks where it can,
// because that function fails on some virtual drives.
func follow(path string) (file entry, fd int, err error) {
	if info, err := os.Lstat(path); err != nil || info.Mode().Type() != fs.ModeSymlink {
		return entry{path: path}, 0, nil
	}
	file.path, err = filepath.EvalSymlinks(path)
	return file, 0, err
}

func (t target) open() (*os.File, error) { return os.OpenFile(t.special, os.O_WRONLY, 0) }
