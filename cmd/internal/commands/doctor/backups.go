//go:build linux

package doctor

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// backups looks whether the node can leave its backups where it is to leave them, and whether they would outlive its disk.
func (c *checkup) backups() Result {
	const name = backupsName
	b := c.cfg.Backup
	switch {
	case b.Wanted():
	case c.saver != "":
		return absent(name, "this node makes no automatic backups, but node %s does", c.saver)
	case b.None:
		return absent(name, "this node's settings say backup: none")
	case c.cfg.Witness:
		return absent(name, "this witness makes no automatic backups")
	default:
		return warn(name, "this node makes no automatic backups, and no other node is known to make them",
			"configure backup on one or two nodes, or run conclave backup save regularly; with client credentials, doctor asks the other nodes")
	}
	if b.Directory == "" {
		if err := findProgram(b.Command[0]); err != nil {
			return fail(name, err.Error(), "install it, or use its full path in backup.command")
		}
		return good(name, "every %s, to %s", b.Every, b.Command[0])
	}
	return unlessHung(name, b.Directory, c.backupDirectory)
}

func (c *checkup) backupDirectory() Result {
	const name = backupsName
	b := c.cfg.Backup
	if err := accessDir(b.Directory, unix.W_OK); err != nil {
		return fail(name, fmt.Sprintf("%s: %v", b.Directory, err),
			"create or mount it, writable by the node's user; the node does not create it, because that would hide a missing mount")
	}
	if risk := c.riskToCopies(b.Directory); risk != "" {
		return warn(name, risk, "name a directory on another disk or machine in backup.directory")
	}
	return good(name, "every %s, to %s; %d are kept", b.Every, b.Directory, b.Keep)
}
