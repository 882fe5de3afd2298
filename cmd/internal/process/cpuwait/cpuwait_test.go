package cpuwait_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/process/cpuwait"
)

func TestOnlyRecentThrottlingCounts(t *testing.T) {
	for cgroup, dir := range map[string]string{
		"0::/a.slice/b.service":                "a.slice/b.service/",
		"0::/limited.slice/b.service":          "limited.slice/",
		"0::/":                                 "",
		"3:cpuset:/\n2:cpu,cpuacct:/docker/id": "cpu,cpuacct/",
	} {
		root := fstest.MapFS{"proc/7/cgroup": {Data: []byte(cgroup + "\n")}}
		meter := cpuwait.Meter{Root: root, Process: "7"}
		for minute, step := range []struct {
			periods, throttled int
			want               string
		}{{1000, 1000, ""}, {1600, 1540, "90%"}, {2200, 1550, ""}, {2202, 1552, ""}, {10, 10, ""}} {
			stat := fmt.Appendf(nil, "nr_periods %d\nnr_throttled %d\n", step.periods, step.throttled)
			root["sys/fs/cgroup/"+dir+"cpu.stat"] = &fstest.MapFile{Data: stat}
			got := meter.Shortage(time.Unix(int64(60*minute), 0))
			if (got == "") != (step.want == "") || !strings.Contains(got, step.want) {
				t.Errorf("%q, minute %d: got %q, want %q", cgroup, minute, got, step.want)
			}
		}
	}
}

func TestTheCgroupsPressureOverridesTheMachines(t *testing.T) {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/a\n")}}
	meter := cpuwait.Meter{Root: root, Process: "self"}
	root["proc/pressure/cpu"] = &fstest.MapFile{Data: []byte("some avg10=1.00 avg60=77.20\nfull avg10=0.00 avg60=0.00\n")}
	if got := meter.Shortage(time.Time{}); !strings.Contains(got, "77%") {
		t.Errorf("a busy machine: %q", got)
	}
	root["sys/fs/cgroup/a/cpu.pressure"] = &fstest.MapFile{Data: []byte("some avg10=1.00 avg60=2.00\n")}
	if got := meter.Shortage(time.Time{}); got != "" {
		t.Errorf("a cgroup that gets its share: %q", got)
	}
}
