//go:build unix

package filelock

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Try locks f without waiting. It returns ErrHeld if the file is already locked, or another error if the file system cannot lock it.
func Try(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrHeld
	}
	return err
}

// Wait locks f, and waits for as long as another file holds the lock. A signal can interrupt it with EINTR.
func Wait(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX) }

// OpenDir opens a file that the caller can lock in order to lock the directory dir. On Unix, that file is the directory itself.
func OpenDir(dir string) (*os.File, error) { return os.Open(dir) }

// unlock releases f's lock, and ignores errors. It can fail only if the file system has no locks, or if f is already closed,
// which Close then reports.
func unlock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }
