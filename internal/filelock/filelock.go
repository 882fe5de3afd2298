// Package filelock takes and releases exclusive advisory locks: those of flock(2), and their equivalent on Windows.
//
// Release a lock with this package's Close, and not by merely closing the file. A lock belongs to the open file, and lasts until every
// descriptor of that file is closed. While any goroutine is starting a program, the child process holds a duplicate of every descriptor
// between fork and exec, and would keep the file locked.
package filelock

import (
	"errors"
	"os"
)

// ErrHeld means that another open file, in this process or another, holds the lock.
var ErrHeld = errors.New("the file is locked")

// Close releases any lock that f holds, and then closes f.
func Close(f *os.File) error {
	unlock(f)
	return f.Close()
}
