package bench

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// ClusterReport is what `conclave bench cluster` found.
type ClusterReport struct {
	Nodes       int `json:"nodes"`
	Connections int `json:"connections"` // each with one call at a time
	Bytes       int `json:"bytes"`       // of a message, and of a plaintext
	// Idle is the processor time that all nodes take while nobody calls, in milliseconds a second. It is not in the cost of operations.
	Idle       float64 `json:"idle_cpu_ms_per_second"`
	Operations []Cost  `json:"operations"`
	// Keys is the size of the large catalog, and Resident the most memory that one of its nodes had while they were used; 0: not known.
	Keys     int     `json:"keys,omitempty"`
	Resident float64 `json:"resident_mib,omitempty"`
	// Pauses are the longest waits between two signatures, one for each time that the leader was killed.
	Pauses []float64 `json:"leader_kill_pauses_ms,omitempty"`
}

// Cost is what one operation takes.
type Cost struct {
	Operation string  `json:"operation"`
	Rate      float64 `json:"per_second"`
	CPU       float64 `json:"cpu_us"` // microseconds of processor time of all nodes
	Median    float64 `json:"median_us"`
	P99       float64 `json:"p99_us"`
	// Floor is what the bare libraries take for the same, in the unit that Beside names: microseconds of processor time, or operations per second.
	Floor  float64 `json:"floor,omitempty"`
	Ratio  float64 `json:"ratio,omitempty"` // of CPU, or of Rate, to Floor
	Beside string  `json:"beside,omitempty"`
}

// comparison says what a row is compared with; the zero value: nothing.
type comparison struct {
	baseline string // the name of another row, if it needs one
	fill     func(c *Cost, l *load, baseline Cost)
}

func cpuBeside(row string) comparison {
	return comparison{row, func(c *Cost, _ *load, baseline Cost) {
		c.Floor, c.Beside, c.Ratio = baseline.CPU, row+", cpu", c.CPU/baseline.CPU
	}}
}

func rateBeside(row string) comparison {
	return comparison{row, func(c *Cost, _ *load, baseline Cost) {
		c.Floor, c.Beside, c.Ratio = baseline.Rate, row+", per second", c.Rate/baseline.Rate
	}}
}

var (
	besideEchoAndPrimitive = comparison{echoed, func(c *Cost, l *load, echo Cost) {
		c.Floor, c.Beside = echo.CPU+1e6/l.own.perCPU(), "echo and primitive, cpu"
		c.Ratio = c.CPU / c.Floor
	}}
	besidePrimitive = comparison{"", func(c *Cost, l *load, _ Cost) {
		c.Floor, c.Beside = 1e6/l.own.perCPU(), "primitive, cpu"
		c.Ratio = c.CPU / c.Floor
	}}
)

func costs(loads []*load) []Cost {
	var all []Cost
	byName := map[string]Cost{}
	for _, l := range loads {
		slices.Sort(l.latencies)
		at := func(share float64) float64 { return micros(l.latencies[int(share*float64(len(l.latencies)-1))]) }
		n := float64(l.operations)
		c := Cost{Operation: l.name, Rate: n / l.wall.Seconds(), CPU: micros(l.cpu) / n, Median: at(0.5), P99: at(0.99)}
		if l.compare.fill != nil {
			l.compare.fill(&c, l, byName[l.compare.baseline])
		}
		all, byName[l.name] = append(all, c), c
	}
	return all
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

func (r ClusterReport) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d nodes, %d connections, %d bytes; idle: %.1f ms of processor time a second\n\n", r.Nodes, r.Connections, r.Bytes, r.Idle)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "OPERATION\tPER SECOND\tCPU US\tMEDIAN US\tP99 US\tFLOOR\tRATIO\tBESIDE")
	for _, c := range r.Operations {
		fmt.Fprintf(w, "%s\t%.0f\t%.1f\t%.0f\t%.0f\t", c.Operation, c.Rate, c.CPU, c.Median, c.P99)
		if c.Beside == "" {
			fmt.Fprintln(w, "-\t-\t-")
			continue
		}
		fmt.Fprintf(w, "%.1f\t%.2f\t%s\n", c.Floor, c.Ratio, c.Beside)
	}
	_ = w.Flush() // a strings.Builder takes everything
	if r.Resident > 0 {
		fmt.Fprintf(&b, "\nmost resident memory of a node with %d keys: %.0f MiB\n", r.Keys, r.Resident)
	}
	if len(r.Pauses) > 0 {
		fmt.Fprintf(&b, "\nlongest pause in signing when the leader is killed: %.0f ms; in each of %d kills: %.0f\n",
			slices.Max(r.Pauses), len(r.Pauses), r.Pauses)
	}
	return b.String()
}
