//go:build unix

package wholefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/system"
)

// maxLinks is the number of symbolic links that a path may lead through. It is Linux's own limit.
const maxLinks = 40

// createMovable creates a file that can be renamed and removed while it is open. At first only the owner can open the file. Its final mode
// is set later, when its content is complete.
func createMovable(e entry, _ os.FileMode) (*os.File, error) {
	return e.openFile(os.O_RDWR|os.O_CREATE|os.O_EXCL, privateMode)
}

// openMovable opens an existing file so that it can be renamed and removed while it is open. It does not follow a symbolic link.
func openMovable(e entry) (*os.File, error) { return e.openFile(os.O_RDWR, 0) }

// openToRead opens the entry for reading. It does not block if the entry is a pipe.
func (e entry) openToRead() (*os.File, error) { return e.openFile(os.O_RDONLY|unix.O_NONBLOCK, 0) }

// at returns the directory descriptor and the name that system calls such as openat take.
func (e entry) at() (dir int, name string) {
	if e.dir == nil {
		return unix.AT_FDCWD, e.path
	}
	return int(e.dir.Fd()), filepath.Base(e.path)
}

// call runs a system call on the entry. Like package os, it retries after EINTR, and adds the path to any error.
func (e entry) call(op string, do func(dir int, name string) error) error {
	for {
		if err := do(e.at()); err == nil {
			return nil
		} else if !errors.Is(err, unix.EINTR) {
			return &fs.PathError{Op: op, Path: e.path, Err: err}
		}
	}
}

// openFile opens the entry, and fails if it is a symbolic link.
func (e entry) openFile(flags int, mode uint32) (f *os.File, err error) {
	err = e.call("open", func(dir int, name string) error {
		fd, err := unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
		if err == nil {
			f = os.NewFile(uintptr(fd), e.path)
		}
		return err
	})
	return f, err
}

func (e entry) lstat() (stat unix.Stat_t, err error) {
	err = e.call("lstat", func(dir int, name string) error { return unix.Fstatat(dir, name, &stat, unix.AT_SYMLINK_NOFOLLOW) })
	return stat, err
}

// names reports whether the entry currently refers to the same file as the open file f.
func (e entry) names(f *os.File) bool {
	var open unix.Stat_t
	named, err := e.lstat()
	return err == nil && unix.Fstat(int(f.Fd()), &open) == nil && open.Dev == named.Dev && open.Ino == named.Ino
}

func (e entry) remove() error {
	return e.call("remove", func(dir int, name string) error { return unix.Unlinkat(dir, name, 0) })
}

func (e entry) syncDir() error {
	if e.dir == nil {
		return system.SyncDir(filepath.Dir(e.path))
	}
	dir, err := entry{path: filepath.Dir(e.path) + "/.", dir: e.dir}.openFile(os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// MkdirAll is like os.MkdirAll, with one more check when it runs as root: it does not let another user's symbolic link redirect
// where a directory is created.
func MkdirAll(path string, mode os.FileMode) error {
	if os.Geteuid() != 0 {
		return os.MkdirAll(path, mode)
	}
	if isDir(path) {
		return nil
	}
	path = strings.TrimRight(path, "/")
	if parent, _ := filepath.Split(path); parent != "" {
		if err := MkdirAll(parent, mode); err != nil {
			return err
		}
	}
	folder, err := locate(path)
	if err != nil {
		return err
	}
	defer folder.close()
	err = folder.call("mkdir", func(dir int, name string) error { return unix.Mkdirat(dir, name, uint32(mode.Perm())) })
	switch {
	case isDir(path): // another process may have created the directory meanwhile
		return nil
	case errors.Is(err, fs.ErrExist):
		return &fs.PathError{Op: "mkdir", Path: path, Err: unix.ENOTDIR}
	}
	return err
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

const sharedSocketMode = 0o660

// ShareSocket lets the members of the group gid connect to a Unix socket that this process has just created.
func ShareSocket(path string, gid int) error {
	socket, err := locate(path)
	if err != nil {
		return err
	}
	defer socket.close()
	if err := socket.shareSocket(gid); err != nil {
		return fmt.Errorf("giving group %d access to %s: %w", gid, path, err)
	}
	return nil
}

// checkName accepts every file name on Unix. It exists for Windows, where some names refer to a device or to a part of another file.
func checkName(string) error { return nil }

// rename moves a file over another in one step.
func rename(from, to entry) error {
	fromDir, fromName := from.at()
	return to.call("rename to", func(dir int, name string) error { return unix.Renameat(fromDir, fromName, dir, name) })
}

// renameNew is like os.Rename, but never replaces an existing file. Where the file system lacks an exclusive rename (NFS), it makes a hard
// link and removes the old name.
func renameNew(from, to entry) error {
	fromDir, fromName := from.at()
	toDir, toName := to.at()
	err := renameExclusive(fromDir, fromName, toDir, toName)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = to.call("link", func(dir int, name string) error { return unix.Linkat(fromDir, fromName, dir, name, 0) })
		if err == nil {
			err = from.remove()
		}
	}
	return err
}

// locate returns the entry (the folder and the name) for path. It follows symbolic links on the way to the folder, but does not follow the
// last element of path if that is a link.
func locate(path string) (entry, error) {
	if os.Geteuid() != 0 {
		return entry{path: path}, nil
	}
	file, _, err := walkAsRoot(path, false)
	return file, err
}

// follow resolves all symbolic links in path, even if the final target does not exist yet. If path leads to one of this process's file
// descriptors, as /dev/stdout does, follow returns that descriptor instead of an entry. The file behind such a descriptor must not be
// replaced, because other processes may be writing to it too.
func follow(path string) (file entry, fd int, err error) {
	if os.Geteuid() == 0 {
		return walkAsRoot(path, true)
	}
	for range maxLinks {
		dir, name := filepath.Split(path)
		if dir == "" {
			dir = "."
		}
		if dir, err = filepath.EvalSymlinks(dir); err != nil {
			return entry{}, 0, err
		}
		if fd, err := strconv.Atoi(name); err == nil && dir == descriptorDir() {
			return entry{}, fd, nil
		}
		path = filepath.Join(dir, name)
		to, err := os.Readlink(path)
		switch {
		case errors.Is(err, unix.EINVAL) || errors.Is(err, fs.ErrNotExist): // the name is not a link, or does not exist
			return entry{path: path}, 0, nil
		case err != nil:
			return entry{}, 0, err
		case !filepath.IsAbs(to):
			to = dir + "/" + to // filepath.Join would remove "link/..", which changes the path if link is a symbolic link
		}
		path = to
	}
	return entry{}, 0, unix.ELOOP
}

// open opens a target that is written directly instead of being replaced: a device, a pipe or a file descriptor. A descriptor is duplicated
// rather than reopened, because reopening would write at the start of its file, and does not work for a socket.
func (t target) open() (*os.File, error) {
	if t.dir != nil {
		f, err := t.openFile(os.O_WRONLY|unix.O_NOCTTY, 0)
		if err != nil {
			return nil, err
		}
		// The target was a pipe or a device when it was examined. If it is a regular file now, another user has swapped it.
		if info, err := f.Stat(); err != nil || IsFile(info) {
			return nil, errors.Join(ErrBusy, f.Close())
		}
		return f, nil
	}
	if t.special != "" {
		return os.OpenFile(t.special, os.O_WRONLY|unix.O_NOCTTY, 0)
	}
	fd, err := unix.FcntlInt(uintptr(t.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), fmt.Sprintf("descriptor %d", t.fd)), nil
}

// CheckPrivate returns an error if other users can read or write a file that holds a secret. There is one exception: if root owns the file,
// its group may read it, because only root can have chosen that group. Kubernetes mounts secrets in this way (mode 0440 or 0640) for a
// program that is not root, and PostgreSQL has the same rule.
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

// RestrictCommand returns a command that the user can run to keep other users out of a file.
func RestrictCommand(path string) string { return suggest.Command("chmod 600 %s", path) }

// copyPermissions gives the new file draft the same mode as the existing file model. The Windows version copies the access list.
func copyPermissions(draft *os.File, _ string, model fs.FileInfo) error {
	return draft.Chmod(model.Mode().Perm())
}
