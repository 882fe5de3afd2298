//go:build linux

package doctor

import (
	"cmp"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

// archive looks whether the node can reach its archive, and whether that would outlive its disk.
func (c *checkup) archive() Result {
	const name = "archive"
	a := c.cfg.Archive
	switch {
	case !a.Wanted() && c.cfg.Witness:
		return absent(name, "a witness uses no keys, so it needs no archive")
	case !a.Wanted():
		return warn(name, "this node has no archive, so its usage log is lost with its disk, and will eventually fill up",
			"set archive.directory; see: conclave help archive")
	}
	every := cmp.Or(a.Every, config.DefaultArchiveEvery)
	if a.Directory == "" {
		for _, program := range []string{a.Write[0], a.Read[0]} {
			if err := findProgram(program); err != nil {
				return fail(name, err.Error(), "install it, or use its full path in archive.write and archive.read")
			}
		}
		return good(name, "every %s, to %s", every, a.Write[0])
	}
	return unlessHung(name, a.Directory, func() Result { return c.archiveDirectory(name, every) })
}

func (c *checkup) archiveDirectory(name string, every time.Duration) Result {
	a := c.cfg.Archive
	if err := accessDir(a.Directory, unix.R_OK|unix.W_OK); err != nil {
		return fail(name, fmt.Sprintf("%s: %v", a.Directory, err),
			"create or mount it, writable by the node's user; the node does not create it, because that would hide a missing mount")
	}
	if risk := c.riskToCopies(a.Directory); risk != "" {
		return warn(name, risk, "name a directory on another disk or machine in archive.directory")
	}
	return good(name, "every %s, to %s", every, a.Directory)
}
