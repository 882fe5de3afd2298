package doctor

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

// volume is a file system's type, and the number of its device.
type volume struct {
	kind   int64
	device uint64
}

var (
	firstDisk  = volume{unix.EXT4_SUPER_MAGIC, unix.Mkdev(8, 0)}
	secondDisk = volume{unix.EXT4_SUPER_MAGIC, unix.Mkdev(8, 16)}
	inMemory   = volume{unix.TMPFS_MAGIC, unix.Mkdev(0, 30)}
	subvolume  = volume{unix.BTRFS_SUPER_MAGIC, unix.Mkdev(0, 31)}
)

// mounted returns a node whose data directory is on one volume, and whose other paths are on another.
func mounted(t *testing.T, data, other volume) *checkup {
	t.Helper()
	c := healthy(t)
	c.root = files(t, map[string]string{"sys/dev/block/x": ""})
	for number, name := range map[string]string{"8:0": "sda", "8:16": "sdb", "7:0": "loop0", "252:0": "zram0"} {
		must(t, os.MkdirAll(filepath.Join(c.root, "sys/devices", name), 0o700))
		must(t, os.Symlink("../../devices/"+name, filepath.Join(c.root, "sys/dev/block", number)))
	}
	of := func(path string) volume {
		if path == c.cfg.DataDir {
			return data
		}
		return other
	}
	c.device = func(path string) (uint64, error) { return of(path).device, nil }
	c.statfs = func(path string, s *unix.Statfs_t) error {
		s.Type = of(path).kind
		return nil
	}
	return c
}

func TestOnlyAnotherDiskOrMachineIsKnownToKeepCopies(t *testing.T) {
	for name, k := range map[string]struct {
		data, other volume
		copies, pin Status
	}{
		"another disk":      {firstDisk, secondDisk, OK, OK},
		"the same disk":     {firstDisk, firstDisk, Warn, OK}, // pinLocation warns
		"NFS":               {subvolume, volume{unix.NFS_SUPER_MAGIC, unix.Mkdev(0, 40)}, OK, OK},
		"tmpfs":             {firstDisk, inMemory, Warn, OK},
		"zram":              {firstDisk, volume{unix.EXT4_SUPER_MAGIC, unix.Mkdev(252, 0)}, Warn, OK},
		"FUSE":              {firstDisk, volume{unix.FUSE_SUPER_MAGIC, unix.Mkdev(0, 41)}, NotApplicable, NotApplicable},
		"a loop device":     {firstDisk, volume{unix.EXT4_SUPER_MAGIC, unix.Mkdev(7, 0)}, NotApplicable, NotApplicable},
		"a subvolume":       {firstDisk, subvolume, NotApplicable, NotApplicable},
		"an unknown source": {subvolume, secondDisk, NotApplicable, NotApplicable},
	} {
		t.Run(name, func(t *testing.T) {
			c := mounted(t, k.data, k.other)
			is(t, c.copyStorage(backupStorageName, t.TempDir()), k.copies)
			is(t, c.pinStorage(), k.pin)
		})
	}
	c := healthy(t)
	is(t, c.copyStorage(backupStorageName, ""), OK, "destination is not checked")
	c.cfg.HSM.PIN.FD = new(int)
	is(t, c.pinStorage(), NotApplicable, "descriptor")
}

func TestBackupsAndArchivesInMemoryGetAWarning(t *testing.T) {
	c := mounted(t, firstDisk, inMemory)
	c.cfg.Backup = config.Backup{Every: time.Hour, Directory: t.TempDir()}
	c.cfg.Archive.Directory = t.TempDir()
	is(t, c.backups(), Warn, "power-off")
	is(t, c.archive(), Warn, "power-off")
}

func TestADataDirectoryMustBePrivateAndDurable(t *testing.T) {
	is(t, mounted(t, inMemory, firstDisk).dataStorage(), Warn, "power-off")
	c := mounted(t, firstDisk, secondDisk)
	above := filepath.Dir(c.cfg.DataDir)
	must(t, os.Chmod(above, 0o755))
	is(t, c.dataStorage(), OK)
	if os.Geteuid() == 0 && os.Chown(above, 4711, -1) == nil { // only root can give a folder away
		is(t, c.dataStorage(), Fail, "they own")
		is(t, c.dataDir(), Fail, "they own")
		must(t, os.Chown(above, 0, -1))
	}
	must(t, os.Chmod(above, 0o777))
	is(t, c.dataStorage(), Fail, "can replace")
	is(t, c.dataDir(), Fail, "can replace")
	must(t, os.Chmod(c.cfg.DataDir, 0o777))
	is(t, c.dataStorage(), Fail, "0777")
}
