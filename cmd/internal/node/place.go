package node

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/system"
)

// lockPlace locks the directory of the lifecycle log until the process ends, and names that lock. So a later process with the same name knows that this one has ended.
// A lock says something only within one running kernel, so the name has the kernel's boot id: an image of the disk, started elsewhere, has all the rest. Empty: nothing is known.
func (n *node) lockPlace() string {
	dir, err := os.Open(filepath.Join(n.cfg.DataDir, datadir.JournalDir))
	var info os.FileInfo
	if err == nil {
		n.place = dir
		info, err = dir.Stat()
	}
	if err == nil {
		err = filelock.Try(dir)
	}
	var kernel []byte
	if err == nil {
		kernel, err = os.ReadFile(bootID)
	}
	if err != nil {
		n.log.Debug("the data directory is not locked; after a crash, what waits for this node's decryptions without a quorum waits for their end", "err", err)
		return ""
	}
	inode, _ := system.InodeOf(info)
	return placeName(kernel, inode, born(dir))
}

// bootID is Linux's. Other systems have no place.
const bootID = "/proc/sys/kernel/random/boot_id"

func placeName(kernel []byte, dir system.Inode, born string) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q %d %d %s", kernel, dir.Device, dir.Number, born)))
}
