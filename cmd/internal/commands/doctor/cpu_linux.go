package doctor

import (
	"os"
	"strconv"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/process/cpuwait"
)

// cpuSample is ten scheduler periods of the default length.
const cpuSample = time.Second

// cpu only notes a shortage of this command, because the server may get other limits than the command has.
func (c *checkup) cpu(sleep func(time.Duration)) Result {
	const name = "CPU"
	meter := cpuwait.Meter{Root: os.DirFS(c.root), Process: "self"}
	who := "this command"
	if c.server != 0 {
		meter.Process = strconv.Itoa(c.server)
		who = "the running server"
	}
	shortage := meter.Shortage(c.now())
	if meter.Limited() {
		sleep(cpuSample)
		shortage = meter.Shortage(c.now())
	}
	if shortage == "" {
		return good(name, "the kernel reports no shortage of CPU time for %s", who)
	}
	result := warn(name, who+" is short of CPU time: "+shortage,
		"raise the CPU limit, or move other work away; the shortage can cause the alerts disk-slow and link-impaired")
	if c.server == 0 {
		result.Status = NotApplicable
	}
	return result
}
