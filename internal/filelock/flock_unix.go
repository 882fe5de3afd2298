//go:build unix

package filelock

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Try locks f without waiting. The error is ErrHeld, or says why the file system gives no lock.
func Try(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrHeld
	}
	return err
}

// Wait locks f, and waits for as long as another file holds the lock. A signal can interrupt it with EINTR.
func Wait(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX) }

// OpenDir opens the file whose lock stands for a directory.
func OpenDir(dir string) (*os.File, error) { return os.Open(dir) }

// unlock fails only on a closed file, which Close reports, or on a file system without locks.
func unlock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }
