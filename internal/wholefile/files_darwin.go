package wholefile

import "golang.org/x/sys/unix"

// searchOnly is the flag that opens a folder only to refer to the files in it.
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

// descriptorDir is the directory to which /dev/stdout leads.
func descriptorDir() string { return "/dev/fd" }
