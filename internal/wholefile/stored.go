package wholefile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// ErrSpecial means that a pipe, a socket or a device has the name of a stored file.
var ErrSpecial = errors.New("it is a pipe, a socket or a device, and not a regular file")

// OpenStored is os.Open for a file that was found in a directory, or whose name the program chose. It returns ErrSpecial for
// anything but a regular file or a directory, because a pipe waits for a writer and a device may never end.
func OpenStored(path string) (*os.File, error) {
	if info, err := os.Stat(path); err == nil && isSpecial(info) { // merely opening a device can have effects
		return nil, fmt.Errorf("%s: %w", path, ErrSpecial)
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // the name may have been replaced meanwhile
	if err != nil {
		return nil, err
	}
	return refuseSpecial(f, path)
}

func isSpecial(info fs.FileInfo) bool { return !IsFile(info) && !info.IsDir() }

// refuseSpecial returns f, or closes it and returns an error.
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

// ReadStored is os.ReadFile with the check of OpenStored.
func ReadStored(path string) ([]byte, error) {
	f, err := OpenStored(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	return io.ReadAll(f)
}
