package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/internal/system"
)

// GivenToGroup reports whether a directory has the mode that Kubernetes' fsGroup leaves.
func GivenToGroup(dir string) bool {
	const marks = fs.ModeSetgid | 0o070
	info, err := os.Stat(dir)
	return err == nil && info.Mode()&marks == marks
}

// RemoveGroupAccess removes the group's permissions from everything that this user owns in a data directory, and returns
// how many modes it changed. The group keeps what all users have, so a public certificate stays public, and a secret that
// everybody could read is still refused. It follows no link inside the directory, and continues after an error.
func RemoveGroupAccess(dir string) (changed int, failed error) {
	restrict := func(path string, entry fs.DirEntry) error {
		info, err := entry.Info()
		if err != nil {
			return err
		}
		mode := info.Mode()
		excess := mode & 0o070 &^ (mode & 0o007 << 3)
		if owner, ok := system.InodeOf(info); !ok || owner.UID != os.Geteuid() || excess == 0 || mode&fs.ModeSymlink != 0 {
			return nil
		}
		if err = os.Chmod(path, mode&^(excess|fs.ModeSetgid)); err == nil {
			changed++
		}
		return err
	}
	// A directory is restricted before it is read, so the group cannot swap an entry for a link meanwhile.
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil {
			err = restrict(filepath.Join(dir, name), entry)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			failed = errors.Join(failed, err)
		}
		return nil
	})
	return changed, failed
}
