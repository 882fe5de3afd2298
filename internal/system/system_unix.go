//go:build unix

package system

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

// NoFollow is a flag that stops os.OpenFile from following a symbolic link.
const NoFollow = syscall.O_NOFOLLOW

// Use these errors instead of the constants in package syscall, which do not match the error numbers that Windows returns.
const (
	ErrBrokenPipe         = syscall.EPIPE
	ErrConnectionRefused  = syscall.ECONNREFUSED
	ErrAddressUnavailable = syscall.EADDRNOTAVAIL
	ErrFamilyUnsupported  = syscall.EAFNOSUPPORT
)

// InodeOf returns a file's inode data. It returns false on Windows, and if info does not come from the operating system.
func InodeOf(info fs.FileInfo) (Inode, bool) {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return Inode{}, false
	}
	return Inode{Device: uint64(s.Dev), Number: s.Ino, UID: int(s.Uid), GID: int(s.Gid), Allocated: s.Blocks * 512}, true
}

// SyncDir flushes a directory to disk, so that the files that were created, renamed or removed in it stay so after a crash.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Shell returns a Cmd that runs a user's command line in the system's shell.
func Shell(ctx context.Context, line string) *exec.Cmd {
	return exec.CommandContext(ctx, "/bin/sh", "-c", line)
}

// Browse opens a URL in the user's default browser, and does not wait for it.
func Browse(address string) error {
	program := "xdg-open"
	if runtime.GOOS == "darwin" {
		program = "open"
	}
	browser := exec.Command(program, address)
	if err := browser.Start(); err != nil {
		return err
	}
	go func() { _ = browser.Wait() }()
	return nil
}

// Inherited returns the open file that this process inherited from its parent as descriptor fd.
func Inherited(fd int, name string) (*os.File, error) { return os.NewFile(uintptr(fd), name), nil }
