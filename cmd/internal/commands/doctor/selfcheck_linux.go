package doctor

import (
	"os"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

// self runs inside the server. It must not open the token, read the PIN or change the process. It must not call adjtimex either,
// because the system call filter of the packaged unit would kill the node.
func (c *checkup) self() []Result {
	c.server = os.Getpid()
	lock := good("memory lock", "the keys are in a device")
	if c.cfg.HSM.Type == config.SoftType {
		lock = c.memoryLock()
	}
	results := []Result{c.dataStorage(), c.pinLocation(), c.pinStorage(), lock, c.swap(), c.clockSource(), c.suspended(),
		c.backups(), c.archive(), c.remoteReceivers()}
	if c.cfg.Backup.Wanted() {
		results = append(results, c.copyStorage(backupStorageName, c.cfg.Backup.Directory))
	}
	if c.cfg.Archive.Wanted() {
		results = append(results, c.copyStorage(archiveStorageName, c.cfg.Archive.Directory))
	}
	return results
}

func (c *checkup) pinLocation() Result {
	const name = "PIN"
	file := c.cfg.HSM.PIN.File
	if file == "" {
		return good(name, "it is not read from a file")
	}
	return besideToken(c, name, file, file)
}

// remoteReceivers does not count files, because the node cannot know whether anything reads them.
func (c *checkup) remoteReceivers() Result {
	const name = "receivers"
	var names []string
	for _, w := range c.cfg.Webhooks {
		names = append(names, w.Name)
	}
	for _, s := range c.cfg.Syslog {
		names = append(names, s.Name)
	}
	if len(names) == 0 {
		return warn(name, "no webhook or syslog receiver gets the alerts", "add one to the node's settings: conclave help alerts")
	}
	return good(name, "%s", strings.Join(names, ", "))
}
