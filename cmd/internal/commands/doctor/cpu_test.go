package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestOnlyAThrottledServerGetsAWarning(t *testing.T) {
	const stat = "sys/fs/cgroup/node/cpu.stat"
	throttled := func(server int) Result {
		c := healthy(t)
		c.server = server
		c.root = files(t, map[string]string{
			"proc/7/cgroup": "0::/node\n", "proc/self/cgroup": "0::/node\n", stat: "nr_periods 100\nnr_throttled 100\n",
		})
		is(t, c.cpu(func(time.Duration) {}), OK, "no shortage")
		return c.cpu(func(time.Duration) {
			must(t, os.WriteFile(filepath.Join(c.root, stat), []byte("nr_periods 110\nnr_throttled 108\n"), 0o600))
		})
	}
	is(t, throttled(7), Warn, "the running server", "80%")
	if r := newReport("", "", true, []Result{throttled(0)}); !r.OK || !strings.Contains(r.text(), "NOTE  CPU  this command is short") {
		t.Errorf("without a server, --strict must pass, and show the throttling:\n%s", r.text())
	}
}
