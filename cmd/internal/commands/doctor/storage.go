//go:build linux

package doctor

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// The checks in this file are only for doctor --production, because a new warning would change the exit code of doctor --strict.
// They have names of their own, so that a node whose release lacks them reports nothing, which is not taken as a pass.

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

// copyStorage checks that backups or an archive would outlive the node's disk. An empty directory means that a command gets them.
func (c *checkup) copyStorage(name, dir string) Result {
	const advice = "name a directory on another disk or machine"
	if dir == "" {
		return good(name, "with a command, whose destination is not checked")
	}
	return unlessHung(name, dir, func() Result {
		if c.mediumOf(dir) == onMemory {
			return warn(name, dir+" is in memory, and is lost at power-off", advice)
		}
		if disk, _ := sharedDisk(c.host, dir, c.cfg.DataDir); disk != "" {
			return warn(name, fmt.Sprintf("%s is on the data directory's disk (%s)", dir, disk), advice)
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
	above := filepath.Dir(filepath.Clean(dir))
	var own, parent unix.Stat_t
	if unix.Stat(dir, &own) == nil && unix.Stat(above, &parent) == nil && parent.Uid != 0 && parent.Uid != own.Uid {
		return fail(dataStorageName, fmt.Sprintf("another user can replace %s, because they own %s", dir, above),
			suggest.Command("chown root %s", above))
	}
	if writableByOthers(above) {
		return fail(dataStorageName, fmt.Sprintf("other users can replace %s, because they can write %s", dir, above),
			suggest.Command("chmod go-w %s", above))
	}
	var s unix.Statfs_t
	if err := c.statfs(dir, &s); err != nil {
		return absent(dataStorageName, "%s: %v", dir, err)
	}
	r := fileSystem(dir, s)
	r.Name = dataStorageName
	return r
}
