package wholefile

import "golang.org/x/sys/unix"

// searchOnly is the open flag for a folder that is needed only as the directory argument of calls such as openat.
const searchOnly = unix.O_RDONLY

func renameExclusive(fromDir int, from string, toDir int, to string) error {
	return unix.RenameatxNp(fromDir, from, toDir, to, unix.RENAME_EXCL)
}

func (e entry) shareSocket(gid int) error {
	dir, name := e.at()
	if err := unix.Fchownat(dir, name, -1, gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	return unix.Fchmodat(dir, name, sharedSocketMode, unix.AT_SYMLINK_NOFOLLOW)
}

// descriptorDir returns the directory that lists this process's open file descriptors. /dev/stdout is a link into it.
func descriptorDir() string { return "/dev/fd" }
