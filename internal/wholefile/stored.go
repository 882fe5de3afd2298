package wholefile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// ErrSpecial means that a path that should name a regular file names a pipe, a socket or a device.
var ErrSpecial = errors.New("it is a pipe, a socket or a device, and not a regular file")

// OpenStored is like os.Open, but returns ErrSpecial unless path is a regular file or a directory. Use it for a name that the program
// chose or found in a directory, and that the user did not give. A pipe with that name would block until it has a writer, and reading
// a device might never end.
func OpenStored(path string) (*os.File, error) {
	// Check before opening, because merely opening a device can have side effects.
	if info, err := os.Stat(path); err == nil && isSpecial(info) {
		return nil, fmt.Errorf("%s: %w", path, ErrSpecial)
	}
	// The file may have been replaced by a pipe or a device since that check, so open it without blocking and check again.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	return refuseSpecial(f, path)
}

func isSpecial(info fs.FileInfo) bool { return !IsFile(info) && !info.IsDir() }

// refuseSpecial returns f if it is a regular file or a directory. Otherwise it closes f and returns an error.
func refuseSpecial(f *os.File, path string) (*os.File, error) {
	info, err := f.Stat()
	if err == nil && isSpecial(info) {
		err = fmt.Errorf("%s: %w", path, ErrSpecial)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// ReadStored is like os.ReadFile, but returns ErrSpecial for a pipe, a socket or a device, as OpenStored does.
func ReadStored(path string) ([]byte, error) {
	f, err := OpenStored(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // the file was only read, so a failed Close loses no data
	return io.ReadAll(f)
}
