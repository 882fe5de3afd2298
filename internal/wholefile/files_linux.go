package wholefile

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// searchOnly is the flag that opens a folder only to refer to the files in it, which needs no permission to list the folder.
const searchOnly = unix.O_PATH

func renameExclusive(fromDir int, from string, toDir int, to string) error {
	return unix.Renameat2(fromDir, from, toDir, to, unix.RENAME_NOREPLACE)
}

// shareSocket goes through /proc, because a socket cannot be opened, and before Linux 6.6 chmod always follows a link.
func (e entry) shareSocket(gid int) error {
	path := e.path
	if e.dir != nil {
		f, err := e.openFile(unix.O_PATH, 0)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		if info, err := f.Stat(); err != nil || info.Mode().Type() != os.ModeSocket {
			return unix.ENOTSOCK
		}
		path = fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	}
	if err := os.Chown(path, -1, gid); err != nil {
		return err
	}
	return os.Chmod(path, sharedSocketMode)
}

// descriptorDir is the directory to which /dev/stdout leads.
func descriptorDir() string { return fmt.Sprintf("/proc/%d/fd", os.Getpid()) }
