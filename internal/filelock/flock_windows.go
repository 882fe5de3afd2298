package filelock

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// lockedByte returns an offset beyond the end of any file. Windows enforces its locks, so a lock on the content would keep readers out.
func lockedByte() *windows.Overlapped { return &windows.Overlapped{OffsetHigh: 1 << 30} }

func lock(f *os.File, flags uint32) error {
	return windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|flags, 0, 1, 0, lockedByte())
}

// Try locks f without waiting. The error is ErrHeld, or says why the file system gives no lock.
func Try(f *os.File) error {
	err := lock(f, windows.LOCKFILE_FAIL_IMMEDIATELY)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrHeld
	}
	return err
}

// Wait locks f, and waits for as long as another file holds the lock.
func Wait(f *os.File) error { return lock(f, 0) }

// OpenDir opens the file whose lock stands for a directory. Windows cannot lock a directory, so OpenDir creates an empty
// file in it, which is never removed. If that file cannot be created, OpenDir opens the directory itself, which then
// behaves like a file system without locks.
func OpenDir(dir string) (*os.File, error) {
	if f, err := os.OpenFile(filepath.Join(dir, ".conclave.lock"), os.O_RDONLY|os.O_CREATE, 0o600); err == nil {
		return f, nil
	}
	return os.Open(dir)
}

// unlock fails only on a file that is closed or not locked.
func unlock(f *os.File) { _ = windows.UnlockFileEx(windows.Handle(f.Fd()), 0, 1, 0, lockedByte()) }
