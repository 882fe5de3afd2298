//go:build unix

package wholefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/system"
)

// maxLinks is how many links a name may lead through: Linux's own limit.
const maxLinks = 40

// createMovable creates a file that can be renamed and removed while it is open. It gets its mode when it is complete.
func createMovable(path string, _ os.FileMode) (*os.File, error) {
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, privateMode)
}

// openMovable is createMovable for a file that exists. It follows no link.
func openMovable(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW, 0)
}

// checkName refuses names that would not lead to a file of that name. Only Windows has those.
func checkName(string) error { return nil }

// Rename moves a file over another in one step.
func Rename(from, to string) error { return os.Rename(from, to) }

// renameNew is os.Rename that takes nobody's place. Where the file system cannot be told so (NFS), a link does it.
func renameNew(from, to string) error {
	err := renameExclusive(from, to)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		if err = os.Link(from, to); err == nil {
			err = os.Remove(from)
		}
	}
	return err
}

// follow goes from link to link until there is none, also where the last one leads to nothing yet. It ends before a descriptor of this
// process (/dev/stdout leads to one): what is open there may be a file to which others write as well, and is not to be replaced.
func follow(path string) (file string, fd int, err error) {
	for range maxLinks {
		dir, name := filepath.Split(path)
		if dir == "" {
			dir = "."
		}
		if dir, err = filepath.EvalSymlinks(dir); err != nil {
			return "", 0, err
		}
		if fd, err := strconv.Atoi(name); err == nil && dir == descriptorDir() {
			return "", fd, nil
		}
		path = filepath.Join(dir, name)
		to, err := os.Readlink(path)
		switch {
		case errors.Is(err, unix.EINVAL) || errors.Is(err, fs.ErrNotExist): // no link, or nothing
			return path, 0, nil
		case err != nil:
			return "", 0, err
		case !filepath.IsAbs(to):
			to = dir + "/" + to // not Join: it would take link/.. for nothing
		}
		path = to
	}
	return "", 0, unix.ELOOP
}

// open opens what is not replaced. A descriptor is copied and not opened anew, because that would begin at the start of its file, and
// cannot be done with a socket.
func (t target) open() (*os.File, error) {
	if t.special != "" {
		return os.OpenFile(t.special, os.O_WRONLY|unix.O_NOCTTY, 0)
	}
	fd, err := unix.FcntlInt(uintptr(t.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), fmt.Sprintf("descriptor %d", t.fd)), nil
}

// CheckPrivate refuses the file of a secret that others can read or write. The group may read what root owns: only root can have chosen
// that group. So Kubernetes mounts secrets for a program that is not root (0440 or 0640), and PostgreSQL has the same rule.
func CheckPrivate(path string, info fs.FileInfo) error {
	mode, open := info.Mode().Perm(), fs.FileMode(0o077)
	if stat, ok := system.InodeOf(info); ok && stat.UID == 0 {
		open = 0o037
	}
	if mode&open != 0 {
		return fmt.Errorf("%s has mode %04o and others can read it; run: %s (a stick with FAT keeps no modes: "+
			"copy the file to a disk first, with install -m 600)", path, mode, RestrictCommand(path))
	}
	return nil
}

// RestrictCommand returns the command by which a user keeps others out of a file.
func RestrictCommand(path string) string { return suggest.Command("chmod 600 %s", path) }

// CopyPermissions gives a file the mode of another, or its access list on Windows.
func CopyPermissions(to, from string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	return os.Chmod(to, info.Mode().Perm())
}
