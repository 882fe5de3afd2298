package wholefile

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

func renameExclusive(from, to string) error {
	return unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
}

// descriptorDir is the directory to which /dev/stdout leads.
func descriptorDir() string { return fmt.Sprintf("/proc/%d/fd", os.Getpid()) }
