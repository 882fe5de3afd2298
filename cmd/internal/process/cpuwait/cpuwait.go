// Package cpuwait finds out whether a process is short of CPU time, which makes its disk and its links look slow.
// It reads the throttling counters of cgroups (v1 and v2) and the CPU pressure. Where Linux has neither, it reports nothing.
package cpuwait

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// window covers the 36 seconds of fsyncs by which a disk is graded.
	window = time.Minute
	// Bursts are throttled now and then under any limit, and some task often waits on a busy machine.
	throttledPercent = 25
	pressurePercent  = 50
	// leastPeriods keeps one burst of an idle process from counting: the kernel counts only the periods in which it runs.
	leastPeriods = 5
)

// Meter follows one process. It is not safe for concurrent use.
type Meter struct {
	Root    fs.FS  // has proc and sys
	Process string // a pid, or "self"

	samples []sample // oldest first
}

type sample struct {
	at     time.Time
	groups map[string]counters // by directory; only those with a CPU limit
}

type counters struct{ periods, throttled float64 }

// Limited reports whether the process has a CPU limit. Shortage then needs two calls to notice throttling.
func (m *Meter) Limited() bool { return len(m.limited(m.groups())) > 0 }

// Shortage takes a sample, and describes the shortage of about the last minute. It returns "" if there is none.
func (m *Meter) Shortage(now time.Time) string {
	groups := m.groups()
	latest := m.limited(groups)
	m.samples = append(m.samples, sample{now, latest})
	for len(m.samples) > 2 && now.Sub(m.samples[0].at) > window {
		m.samples = m.samples[1:]
	}
	var worst float64
	for dir, before := range m.samples[0].groups {
		if periods := latest[dir].periods - before.periods; periods >= leastPeriods {
			worst = max(worst, 100*(latest[dir].throttled-before.throttled)/periods)
		}
	}
	if worst >= throttledPercent {
		return fmt.Sprintf("its CPU limit throttled it in %.0f%% of recent scheduler periods", worst)
	}
	if waited := m.pressure(groups); waited >= pressurePercent {
		return fmt.Sprintf("tasks waited for a CPU during %.0f%% of the last minute", waited)
	}
	return ""
}

// groups returns the directories of the process's cgroup and of its ancestors, whose limits apply too. A container may
// see its own cgroup only as the root.
func (m *Meter) groups() (dirs []string) {
	text, _ := fs.ReadFile(m.Root, path.Join("proc", m.Process, "cgroup")) // without it, no cgroup is known
	for line := range strings.Lines(string(text)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		if controllers != "" && !slices.Contains(strings.Split(controllers, ","), "cpu") {
			continue
		}
		mount := path.Join("sys/fs/cgroup", controllers)
		for group = path.Join("/", group); group != "/"; group = path.Dir(group) {
			dirs = append(dirs, mount+group)
		}
		dirs = append(dirs, mount)
	}
	return dirs
}

func (m *Meter) limited(groups []string) map[string]counters {
	all := map[string]counters{}
	for _, dir := range groups {
		text, _ := fs.ReadFile(m.Root, dir+"/cpu.stat") // not every cgroup has one
		if periods := numberAfter(text, "nr_periods "); periods > 0 {
			all[dir] = counters{periods, numberAfter(text, "nr_throttled ")}
		}
	}
	return all
}

// pressure is that of the nearest cgroup that reports one, or else the machine's.
func (m *Meter) pressure(groups []string) (percent float64) {
	for _, dir := range groups {
		if text, err := fs.ReadFile(m.Root, dir+"/cpu.pressure"); err == nil {
			return numberAfter(text, "avg60=")
		}
	}
	text, _ := fs.ReadFile(m.Root, "proc/pressure/cpu") // the kernel may be built without it
	return numberAfter(text, "avg60=")
}

// numberAfter returns the number after the first occurrence of label, or 0.
func numberAfter(text []byte, label string) (number float64) {
	_, rest, _ := strings.Cut(string(text), label)
	if fields := strings.Fields(rest); len(fields) > 0 {
		number, _ = strconv.ParseFloat(fields[0], 64)
	}
	return number
}
