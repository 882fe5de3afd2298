package doctor

import (
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestArchive(t *testing.T) {
	c := mounted(t, firstDisk, secondDisk)
	is(t, c.archive(), Warn, "has no archive")
	c.cfg.Witness = true
	is(t, c.archive(), NotApplicable, "witness")
	c.cfg.Witness = false
	c.cfg.Archive.Directory = t.TempDir()
	c.device = func(path string) (uint64, error) { return uint64(len(path)), nil }
	is(t, c.archive(), OK, "every 1h0m0s")
	c.device = func(string) (uint64, error) { return 1, nil }
	is(t, c.archive(), Warn, "on the data directory's disk")
	c.cfg.Archive.Directory = filepath.Join(t.TempDir(), "absent")
	is(t, c.archive(), Fail, "no such file", "mount")
	c.cfg.Archive = config.Archive{Write: []string{"sh"}, Read: []string{"cat"}}
	is(t, c.archive(), OK, "to sh")
	c.cfg.Archive.Read[0] = "no-such-program"
	is(t, c.archive(), Fail, "no-such-program")
}
