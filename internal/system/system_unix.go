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

// NoFollow is the flag of os.OpenFile that does not follow a symbolic link.
const NoFollow = syscall.O_NOFOLLOW

// On Windows, these errors have numbers that differ from the constants in package syscall.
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

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Shell prepares a command line that the user wrote for the system's shell.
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

// Inherited returns the file that the parent process has passed as a descriptor.
func Inherited(fd int, name string) (*os.File, error) { return os.NewFile(uintptr(fd), name), nil }
