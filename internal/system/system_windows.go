package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/windows"
)

// system_unix.go documents the names that have no comment here.

const NoFollow = windows.O_FILE_FLAG_OPEN_REPARSE_POINT

const (
	ErrBrokenPipe         = windows.ERROR_NO_DATA
	ErrConnectionRefused  = windows.WSAECONNREFUSED
	ErrAddressUnavailable = windows.WSAEADDRNOTAVAIL
	ErrFamilyUnsupported  = windows.WSAEAFNOSUPPORT
)

func InodeOf(fs.FileInfo) (Inode, bool) { return Inode{}, false }

// SyncDir does nothing, because Windows cannot flush a directory. Instead, package wholefile makes its renames durable with the
// flag MOVEFILE_WRITE_THROUGH.
func SyncDir(string) error { return nil }

// Shell returns a Cmd that runs a user's command line in cmd.exe. It builds the raw command line itself, because cmd.exe does not
// understand the quoting of package exec.
func Shell(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cmp.Or(os.Getenv("ComSpec"), "cmd.exe"))
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd.exe /d /s /c "` + line + `"`}
	return cmd
}

func Browse(address string) error {
	target, err := windows.UTF16PtrFromString(address)
	if err != nil {
		return err
	}
	return windows.ShellExecute(0, nil, target, nil, nil, windows.SW_SHOWNORMAL)
}

// Inherited returns standard input if fd is 0, and fails otherwise. Windows would treat any other number as a handle, and that handle could
// belong to the Go runtime.
func Inherited(fd int, _ string) (*os.File, error) {
	if fd != 0 {
		return nil, fmt.Errorf("a program on Windows has no descriptor %d; use 0 for standard input, or a file", fd)
	}
	return os.Stdin, nil
}

// Peer fails, because Windows does not tell which user has connected.
func Peer(uintptr) (pid, uid int, err error) { return 0, 0, errors.ErrUnsupported }
