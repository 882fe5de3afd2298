package token

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/config"
)

// stamp identifies one version of a PIN file. It has nothing that depends on the content, not even the size: a refused PIN is often
// close to the right one, or right for another device. The zero value stands for a source without versions, such as a pipe.
//
// The device number is left out because it can change at a reboot, and the ctime because chmod and chown change it.
type stamp struct {
	Inode    uint64 `json:"inode"`
	Created  int64  `json:"created"` // Unix nanoseconds; 0 if the file system does not say
	Modified int64  `json:"modified"`
}

// pinFile is what can be known about the source of a PIN without reading it.
type pinFile struct {
	stamp
	// mounted is true on a read-only file system in memory. Kubernetes, Swarm and systemd deliver secrets that way, as a new file for
	// each pod or start, so a new stamp does not suggest a new PIN.
	mounted bool
	// delivered is true for a symbolic link, and for a file that nobody may write. Both are typical of programs that deliver secrets.
	delivered bool
}

// examine must precede the reading of the PIN, so that a change in between is never recorded as tried.
func examine(source config.PIN) pinFile {
	dir, flags := unix.AT_FDCWD, 0
	var system unix.Statfs_t
	var err error
	if source.FD != nil {
		dir, flags, err = *source.FD, unix.AT_EMPTY_PATH, unix.Fstatfs(*source.FD, &system)
	} else {
		err = unix.Statfs(source.File, &system)
	}
	var s unix.Statx_t
	if err != nil || unix.Statx(dir, source.File, flags, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &s) != nil {
		return pinFile{}
	}
	if s.Mode&unix.S_IFMT != unix.S_IFREG || s.Nlink == 0 { // a pipe, or a shell's here-document
		return pinFile{}
	}
	nanoseconds := func(t unix.StatxTimestamp) int64 { return t.Sec*1e9 + int64(t.Nsec) }
	inMemory := uint32(system.Type) == unix.TMPFS_MAGIC || uint32(system.Type) == unix.RAMFS_MAGIC
	_, notLink := os.Readlink(source.File)
	f := pinFile{
		stamp:   stamp{Inode: s.Ino, Modified: nanoseconds(s.Mtime)},
		mounted: inMemory && system.Flags&unix.ST_RDONLY != 0, delivered: s.Mode&0o222 == 0 || notLink == nil,
	}
	if s.Mask&unix.STATX_BTIME != 0 {
		f.Created = nanoseconds(s.Btime)
	}
	return f
}

// known is false for a source without versions.
func (s stamp) known() bool { return s != stamp{} }

// sameFile needs the time of creation, because a new file often gets the inode of the one that it replaces.
func (s stamp) sameFile(other stamp) bool {
	return s.Inode == other.Inode && s.Created == other.Created && s.Created != 0
}
