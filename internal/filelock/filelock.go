// Package filelock takes and releases exclusive advisory locks: those of flock(2), and their equivalent on Windows.
//
// Such a lock belongs to the open file, not to a descriptor, and a child process has a duplicate of every descriptor between fork and
// exec. Closing a locked file would therefore leave it locked while any goroutine starts a program. Use Close instead.
package filelock

import (
	"errors"
	"os"
)

// ErrHeld means that another open file, in this process or another, holds the lock.
var ErrHeld = errors.New("the file is locked")

// Close releases the lock of f, if it holds one, and closes it.
func Close(f *os.File) error {
	unlock(f)
	return f.Close()
}
