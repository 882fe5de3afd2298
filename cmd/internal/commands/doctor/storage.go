//go:build linux

package doctor

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

// The checks in this file are a node's report for doctor --production. They differ from those of doctor --config in one way: storage that
// the kernel cannot trace to a disk is reported as unknown, which production does not take as a pass.

// medium is what a file system keeps its files on.
type medium int

const (
	onUnknown medium = iota
	onMemory
	onNetwork
	onDisk
)

// networked leaves out FUSE, which can as well serve a local directory.
var networked = []int64{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.SMB_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC}

// mediumOf returns onUnknown for a file system without a device, such as overlayfs, Btrfs or ZFS, and for a loop device.
// The files of those may be on any disk.
func (h host) mediumOf(path string) medium {
	var s unix.Statfs_t
	device, err := h.device(path)
	switch {
	case err != nil || h.statfs(path, &s) != nil:
		return onUnknown
	case volatile[int64(s.Type)] != "":
		return onMemory
	case slices.Contains(networked, int64(s.Type)):
		return onNetwork
	}
	names, _ := disks(h.root, device)
	has := func(prefix string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) })
	}
	switch {
	case has("zram") || has("ram"):
		return onMemory
	case has(unnamedDisk) || has("loop"):
		return onUnknown
	}
	return onDisk
}

// untraceable returns why it is not known whether a path is on the data directory's disk, or "" if that is known.
func (c *checkup) untraceable(path string) string {
	switch on := c.mediumOf(path); {
	case on == onUnknown:
		return "the kernel does not show which disk holds " + path
	case on == onDisk && c.mediumOf(c.cfg.DataDir) == onUnknown:
		return "the kernel does not show which disk holds " + c.cfg.DataDir
	}
	return ""
}

// riskToCopies returns why backups or an archive in a directory would be lost with the node, or "" if no such reason is known.
func (c *checkup) riskToCopies(dir string) string {
	if c.mediumOf(dir) == onMemory {
		return dir + " is in memory, and is lost at power-off"
	}
	if disk, _ := sharedDisk(c.host, dir, existing(c.cfg.DataDir)); disk != "" {
		return fmt.Sprintf("%s is on the data directory's disk (%s): it fills that disk, and is lost with it", dir, disk)
	}
	return ""
}

// copyStorage checks that backups or an archive would outlive the node's disk. An empty directory means that a command gets them.
func (c *checkup) copyStorage(name, dir string) Result {
	const advice = "name a directory on another disk or machine"
	if dir == "" {
		return good(name, "with a command, whose destination is not checked")
	}
	return unlessHung(name, dir, func() Result {
		if risk := c.riskToCopies(dir); risk != "" {
			return warn(name, risk, advice)
		}
		if why := c.untraceable(dir); why != "" {
			return absent(name, "%s", why)
		}
		return good(name, "off its data disk")
	})
}

// pinStorage covers what pinLocation passes only because it has found no shared disk.
func (c *checkup) pinStorage() Result {
	pin := c.cfg.HSM.PIN
	switch {
	case c.cfg.HSM.Type != config.SoftType || c.sealedByTPM():
		return good(pinStorageName, "a device protects the token")
	case pin.FD != nil:
		return absent(pinStorageName, "the PIN comes from a file descriptor, whose source may be on the data disk")
	case pin.File == "" || config.IsCredential(pin.File):
		return good(pinStorageName, "a person or systemd provides the PIN")
	}
	if why := c.untraceable(existing(pin.File)); why != "" {
		return absent(pinStorageName, "%s", why)
	}
	return good(pinStorageName, "the kernel shows what holds %s", pin.File)
}

// dataStorage checks that only the node can change its data, and that the data survives a power failure.
func (c *checkup) dataStorage() Result {
	dir := c.cfg.DataDir
	if r := c.dataDir(); r.Status != OK {
		r.Name = dataStorageName
		return r
	}
	var s unix.Statfs_t
	if err := c.statfs(dir, &s); err != nil {
		return absent(dataStorageName, "%s: %v", dir, err)
	}
	r := fileSystem(dir, s)
	r.Name = dataStorageName
	return r
}
