//go:build unix

package wholefile

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// folder is one of the directories that are visited while a path is resolved.
type folder struct {
	path string // the folder's path, with symbolic links resolved
	stat unix.Stat_t
}

// hostRoot returns the user ID that the host's root user has in this process, which is the owner of /proc. Inside a user namespace, such as
// a rootless container, that ID is not 0.
var hostRoot = sync.OnceValue(func() uint32 {
	var proc unix.Stat_t
	_ = unix.Stat("/proc", &proc) // if there is no /proc, Uid stays 0
	return proc.Uid
})

func isRoot(uid uint32) bool { return uid == 0 || uid == hostRoot() }

// isWritableByOthers reports whether a user other than root can create files or links in the folder. Access lists need no separate check,
// because a list that allows this also sets the group's write bit.
func (f folder) isWritableByOthers() bool { return !isRoot(f.stat.Uid) || f.stat.Mode&0o022 != 0 }

// isSticky reports whether root owns the folder and has set its sticky bit, as on /tmp. Other users cannot replace root's files there.
func (f folder) isSticky() bool { return isRoot(f.stat.Uid) && f.stat.Mode&unix.S_ISVTX != 0 }

// contains reports whether the folder other is inside f, and is writable by the same users as f. A folder that only root controls, or that
// belongs to a different user than f does, counts as outside even if its path is below f.
func (f folder) contains(other folder) bool {
	below, err := filepath.Rel(f.path, other.path)
	sameOwner := other.stat.Uid == f.stat.Uid && (!isRoot(f.stat.Uid) || other.stat.Gid == f.stat.Gid)
	return err == nil && filepath.IsLocal(below) && sameOwner && other.isWritableByOthers() && !other.isSticky()
}

// walk resolves a path safely when this process runs as root, so that another user's symbolic link cannot redirect a write. It handles
// one path element at a time, opens each folder relative to the previous folder, and never lets the kernel follow a link. The folder
// that it has checked is therefore the folder that it uses. os.Root is not suitable, because it refuses absolute links and does not say
// who can write to a folder.
type walk struct {
	folder
	// here holds the open descriptor of the folder that the walk has reached.
	here entry
	// exposed is true once the walk has entered a folder that a user other than root can write to.
	exposed bool
	// link is the path of the first symbolic link on the way that another user could have made, or "" if there was none.
	link string
	// fence is the folder that contains link. Once link is set, the rest of the path must stay inside this folder.
	fence folder
}

// walkAsRoot resolves path when this process runs as root. If followLast is true, it also follows a symbolic link in the last element, as
// follow requires. Otherwise it stops at that link, as locate requires.
func walkAsRoot(path string, followLast bool) (file entry, fd int, err error) {
	var w walk
	defer func() {
		if file.dir == nil {
			w.here.close()
		}
	}()
	names, err := w.begin(path)
	for links := 0; err == nil; {
		name, last := names[0], len(names) == 1
		names = names[1:]
		if fd, err := strconv.Atoi(name); err == nil && last && followLast && w.path == descriptorDir() {
			return entry{}, fd, nil
		}
		if name == "" || name == "." || name == ".." {
			if last {
				return entry{}, 0, ErrDirectory
			}
			err = w.enter(name)
			continue
		}
		next := entry{path: filepath.Join(w.path, name), dir: w.here.dir}
		stat, failed := next.lstat()
		isLink := failed == nil && stat.Mode&unix.S_IFMT == unix.S_IFLNK
		switch {
		case isLink && (followLast || !last):
			if links++; links > maxLinks {
				return entry{}, 0, unix.ELOOP
			}
			var to []string
			to, err = w.followLink(next, stat.Uid)
			names = append(to, names...)
		case !last:
			err = w.enter(name)
		case failed != nil && !errors.Is(failed, fs.ErrNotExist):
			err = failed
		case w.exposed:
			return next, 0, nil
		default:
			return entry{path: next.path}, 0, nil
		}
	}
	return entry{}, 0, err
}

// begin opens the folder in which a path starts, and returns the path's elements.
func (w *walk) begin(path string) ([]string, error) {
	names := strings.Split(path, "/")
	switch {
	case filepath.IsAbs(path):
		return names, w.open(entry{path: "/"}, "/")
	case w.here.dir == nil:
		return names, w.open(entry{path: "."}, ".")
	}
	return names, nil
}

func (w *walk) enter(name string) error {
	if name == "" || name == "." {
		return nil
	}
	// The path to open is built by hand, because filepath.Join would remove a name that is "..".
	return w.open(entry{path: strings.TrimSuffix(w.path, "/") + "/" + name, dir: w.here.dir}, filepath.Join(w.path, name))
}

func (w *walk) open(e entry, path string) error {
	dir, err := e.openFile(searchOnly|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	w.here.close()
	w.here.dir, w.path = dir, path
	if err := unix.Fstat(int(dir.Fd()), &w.stat); err != nil {
		return &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	w.exposed = w.exposed || w.isWritableByOthers()
	if w.link != "" && !w.fence.contains(w.folder) {
		return w.foreignLinkError()
	}
	return nil
}

// followLink reads a symbolic link, and returns the path elements that the walk must visit in its place. It fails if following the link
// would be unsafe for root.
func (w *walk) followLink(link entry, owner uint32) ([]string, error) {
	var to string
	err := link.call("readlink", func(dir int, name string) error {
		text := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(dir, name, text)
		to = string(text[:max(n, 0)])
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case !w.isWritableByOthers() || (w.isSticky() && isRoot(owner)):
		return w.begin(to)
	case w.isSticky():
		return nil, fmt.Errorf("%s is a link of user %d, so %w; remove it", link.path, owner, ErrForeignLink)
	case w.link == "":
		// Remember the first link in a folder that other users can write to. The link's owner does not matter, because those users can
		// rename any link in the folder.
		w.link, w.fence = link.path, w.folder
	}
	if !filepath.IsAbs(to) {
		return w.begin(to)
	}
	fence := w.fence.path
	if !filepath.IsAbs(fence) {
		current, err := unix.Getwd() // not os.Getwd, whose result may contain symbolic links
		if err != nil {
			return nil, err
		}
		fence = filepath.Join(current, fence)
	}
	below, inside := strings.CutPrefix(to+"/", strings.TrimSuffix(fence, "/")+"/")
	up, err := filepath.Rel(w.path, w.fence.path)
	if !inside || err != nil {
		return nil, w.foreignLinkError()
	}
	return w.begin(strings.TrimSuffix(up+"/"+below, "/"))
}

func (w *walk) foreignLinkError() error {
	return fmt.Errorf("the link %s leads out of a folder that another user can write, so %w; "+
		"name the real path, run this as that user, or let only root write to the folder", w.link, ErrForeignLink)
}
