package wholefile

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// searchOnly is the open flag for a folder that is needed only as the directory argument of calls such as openat. With this flag, the
// caller needs no permission to list the folder.
const searchOnly = unix.O_PATH

func renameExclusive(fromDir int, from string, toDir int, to string) error {
	return unix.Renameat2(fromDir, from, toDir, to, unix.RENAME_NOREPLACE)
}

// shareSocket gives the group gid access to the socket. If another user could redirect the path, it must not follow a symbolic
// link. It then changes the socket through /proc/self/fd, because a socket cannot be opened like a file, and chmod always
// follows links before Linux 6.6.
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

// descriptorDir returns the directory that lists this process's open file descriptors. /dev/stdout is a link into it.
func descriptorDir() string { return fmt.Sprintf("/proc/%d/fd", os.Getpid()) }
