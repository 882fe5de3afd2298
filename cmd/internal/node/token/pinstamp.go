package token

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

// known is false for a source without versions.
func (s stamp) known() bool { return s != stamp{} }

// sameFile needs the time of creation, because a new file often gets the inode of the one that it replaces.
func (s stamp) sameFile(other stamp) bool {
	return s.Inode == other.Inode && s.Created == other.Created && s.Created != 0
}
