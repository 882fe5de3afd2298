package wholefile

import "golang.org/x/sys/unix"

func renameExclusive(from, to string) error { return unix.RenamexNp(from, to, unix.RENAME_EXCL) }

// descriptorDir is the directory to which /dev/stdout leads.
func descriptorDir() string { return "/dev/fd" }
