package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestAThrottledServerGetsANote(t *testing.T) {
	const stat = "sys/fs/cgroup/node/cpu.stat"
	c := healthy(t)
	c.server = 7
	c.root = files(t, map[string]string{"proc/7/cgroup": "0::/node\n", stat: "nr_periods 100\nnr_throttled 100\n"})
	is(t, c.cpu(func(time.Duration) {}), OK, "no shortage")
	throttled := c.cpu(func(time.Duration) {
		must(t, os.WriteFile(filepath.Join(c.root, stat), []byte("nr_periods 110\nnr_throttled 108\n"), 0o600))
	})
	if r := newReport("", "", true, []Result{throttled}); !r.OK || !strings.Contains(r.text(), "80%") {
		t.Errorf("--strict must pass, and show the throttling:\n%s", r.text())
	}
}
