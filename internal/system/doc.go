// Package system hides the differences between Linux, macOS and Windows from the packages above it, so that those need no build tags.
//
// A node runs only on Linux, but its code is part of the program on every system, because the help is the same everywhere. What only a
// node needs is in node_linux.go, and fails with errors.ErrUnsupported elsewhere. Secret files are the subject of internal/wholefile,
// and the terminal that of cmd/internal/terminal.
package system

// Inode is what a Unix file system records about a file, beyond fs.FileInfo.
type Inode struct {
	Device, Number uint64
	UID, GID       int
	Allocated      int64 // bytes; less than the size if the file has holes
}
