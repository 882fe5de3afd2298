// Package system hides the differences between Linux, macOS and Windows, so that the packages above it need no build tags.
//
// A node runs only on Linux, but its code is part of the program on every system, because the help is the same everywhere. Functions that
// only a node needs are in node_linux.go, and fail with errors.ErrUnsupported elsewhere. internal/wholefile handles secret files, and
// cmd/internal/terminal handles the terminal.
package system

// Inode is what a Unix file system records about a file, beyond fs.FileInfo.
type Inode struct {
	Device, Number uint64
	UID, GID       int
	// Allocated is the disk space that the file occupies, in bytes. It is less than the file's size if the file has holes.
	Allocated int64
}
