//go:build linux

package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

// besideToken looks whether a PIN is on the disk that has the embedded token: whoever takes it, or throws it away, gives both. A device's keys are on
// none.
func besideToken(c *checkup, name, path, found string) Result {
	if c.cfg.HSM.Type != config.SoftType || c.sealedByTPM() {
		return good(name, "%s", found)
	}
	if config.IsCredential(path) {
		if tpms, _ := os.ReadDir(filepath.Join(c.root, "sys/class/tpmrm")); len(tpms) == 0 {
			return warn(name, found+"; this machine has no TPM, so a systemd credential on its disk does not protect the PIN",
				"keep the PIN on another volume, or on a tmpfs that is filled at each start: conclave help pins")
		}
		return good(name, "%s; a systemd credential, which protects it only if it was encrypted with the TPM", found)
	}
	disk, encrypted := sharedDisk(c.host, existing(path), existing(c.cfg.DataDir))
	switch {
	case disk == "":
		return good(name, "%s", found)
	case encrypted:
		return good(name, "%s; on the data directory's disk (%s), which is encrypted", found, disk)
	}
	return warn(name, fmt.Sprintf("%s; it is on the data directory's disk (%s): a stolen disk has both the token and its PIN", found, disk),
		"set hsm.pin.file to another location: a systemd credential that a TPM seals (LoadCredentialEncrypted=), a tmpfs that is filled "+
			"at each start, another volume; then change the PIN, as the old one stays on the disk: conclave hsm change-pin")
}

// sharedDisk is a disk on which both files are; "" if there is none. encrypted: without a key nobody reads both there.
func sharedDisk(h host, a, b string) (disk string, encrypted bool) {
	deviceA, errA := h.device(a)
	deviceB, errB := h.device(b)
	if errA != nil || errB != nil {
		return "", false
	}
	below, hidden := disks(h.root, deviceA)
	others, also := disks(h.root, deviceB)
	for _, d := range below {
		if slices.Contains(others, d) {
			return d, hidden || also
		}
	}
	return "", false
}

// unnamedDisk begins the name of a device that the kernel does not list as a block device.
const unnamedDisk = "device "

// disks are what a device consists of in the end: a partition is a part of a disk, a logical volume one of several. What the kernel does not explain, a
// tmpfs for one, is a disk of its own.
func disks(root string, device uint64) (names []string, encrypted bool) {
	number := fmt.Sprintf("%d:%d", unix.Major(device), unix.Minor(device))
	dir, err := filepath.EvalSymlinks(filepath.Join(root, "sys/dev/block", number))
	if err != nil {
		return []string{unnamedDisk + number}, false
	}
	return disksBelow(dir)
}

func disksBelow(dir string) (names []string, encrypted bool) {
	uuid, _ := os.ReadFile(filepath.Join(dir, "dm/uuid")) // only the device mapper's have one
	encrypted = strings.HasPrefix(string(uuid), "CRYPT-")
	parts, _ := filepath.Glob(filepath.Join(dir, "slaves/*"))
	for _, part := range parts {
		if part, err := filepath.EvalSymlinks(part); err == nil {
			below, also := disksBelow(part)
			names, encrypted = append(names, below...), encrypted || also
		}
	}
	if len(names) > 0 {
		return names, encrypted
	}
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir)
	}
	return []string{filepath.Base(dir)}, encrypted
}
