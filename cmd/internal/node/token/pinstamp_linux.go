package token

import (
	"context"
	"os"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/internal/stall"
)

// examine must precede the reading of the PIN, so that a change in between is never recorded as tried.
func examine(source config.PIN) pinFile {
	// If the file hangs, reading the PIN reports it.
	f, _ := stall.Read(context.Background(), source.File, func(string) (pinFile, error) { return statPIN(source), nil })
	return f
}

func statPIN(source config.PIN) pinFile {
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
