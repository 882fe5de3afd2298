package doctor

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestBackups(t *testing.T) {
	c := mounted(t, firstDisk, secondDisk)
	is(t, c.backups(), Warn, "no automatic backups")
	dir := t.TempDir()
	c.cfg.Backup = config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 7}
	c.device = func(path string) (uint64, error) { return uint64(len(path)), nil }
	is(t, c.backups(), OK, "every 24h0m0s", "7 are kept")
	c.device = func(string) (uint64, error) { return 1, nil }
	is(t, c.backups(), Warn, "on the data directory's disk")
	c.cfg.Backup.Directory = filepath.Join(dir, "absent")
	is(t, c.backups(), Fail, "no such file", "mount")
	c.cfg.Backup = config.Backup{Every: 24 * time.Hour, Command: []string{"sh", "{name}"}}
	is(t, c.backups(), OK, "to sh")
	c.cfg.Backup.Command[0] = "no-such-program"
	is(t, c.backups(), Fail, "no-such-program")
}
