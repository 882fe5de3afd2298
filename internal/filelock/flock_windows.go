package filelock

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// lockedByte returns the position of the one byte that this package locks. The position lies beyond the end of any file, because Windows
// enforces its locks, and a lock on the file's content would keep readers out.
func lockedByte() *windows.Overlapped { return &windows.Overlapped{OffsetHigh: 1 << 30} }

func lock(f *os.File, flags uint32) error {
	return windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|flags, 0, 1, 0, lockedByte())
}

// Try locks f without waiting. It returns ErrHeld if the file is already locked, or another error if the file system cannot lock it.
func Try(f *os.File) error {
	err := lock(f, windows.LOCKFILE_FAIL_IMMEDIATELY)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrHeld
	}
	return err
}

// Wait locks f, and waits for as long as another file holds the lock.
func Wait(f *os.File) error { return lock(f, 0) }

// OpenDir opens a file that the caller can lock in order to lock the directory dir. Windows cannot lock a directory, so OpenDir creates an
// empty lock file in dir, which is never removed. If that file cannot be created, OpenDir opens the directory itself. Locking it then
// fails, as it would on a file system without locks.
func OpenDir(dir string) (*os.File, error) {
	if f, err := os.OpenFile(filepath.Join(dir, ".conclave.lock"), os.O_RDONLY|os.O_CREATE, 0o600); err == nil {
		return f, nil
	}
	return os.Open(dir)
}

// unlock releases f's lock. It ignores errors, because it can fail only if f is closed or is not locked.
func unlock(f *os.File) { _ = windows.UnlockFileEx(windows.Handle(f.Fd()), 0, 1, 0, lockedByte()) }
