package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
)

// footprint holds the amounts of resources that are in use at one moment.
type footprint map[string]int

// allowedGrowth is how much two nodes together may gain from the middle third of a run to the last. That span has ten restarts, so a
// goroutine or descriptor that leaks with each restart exceeds it.
var allowedGrowth = footprint{
	"heap-KiB":    3 << 10, // includes the catalog's new key versions and the index of the lifecycle log
	"goroutines":  6,
	"descriptors": 4,
	"disk-KiB":    64, // without the logs and Raft's directory, which holds the catalog
	"files":       8,  // without the logs' segments; each node may still gain its two snapshots, of two files each
}

// levelsOff returns an error for each resource that still grows after the first third of the samples, in which caches fill.
// It compares medians, so a backup or restart that is under way during a sample does not count.
func levelsOff(samples []footprint) (report string, err error) {
	third := len(samples) / 3
	if third < 5 {
		return "", fmt.Errorf("%d samples are too few to show a trend", len(samples))
	}
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(allowedGrowth)) {
		var medians [3]int
		for i := range medians {
			var amounts []int
			for _, s := range samples[i*third:][:third] {
				amounts = append(amounts, s[name])
			}
			slices.Sort(amounts)
			medians[i] = amounts[third/2]
		}
		fmt.Fprintf(&text, "%s: medians of the thirds %v, allowed growth %d\n", name, medians, allowedGrowth[name])
		if medians[2] <= 0 {
			err = errors.Join(err, fmt.Errorf("%s was not measured", name))
		} else if medians[2]-medians[1] > allowedGrowth[name] {
			err = errors.Join(err, fmt.Errorf("%s still grew from %d to %d", name, medians[1], medians[2]))
		}
	}
	return text.String(), err
}

// footprint reads a node's metrics and its data directory.
func (m *mixedTraffic) footprint(ctx context.Context, n *member) (footprint, error) {
	page, err := webCall{path: "/metrics", want: http.StatusOK}.send(ctx, m.browser, n)
	if err != nil {
		return nil, err
	}
	gauge := func(name string) int {
		_, rest, _ := strings.Cut(string(page), "\n"+name+" ")
		var value float64
		if _, missing := fmt.Sscan(rest, &value); missing != nil {
			err = fmt.Errorf("metric %s: %w", name, missing)
		}
		return int(value)
	}
	f := footprint{
		// The collector's goal is what the last collection found alive, plus GOGC percent.
		"heap-KiB":   gauge("go_memstats_next_gc_bytes") * 100 / (100 + gauge("go_gc_gogc_percent")) >> 10,
		"goroutines": gauge("go_goroutines"), "descriptors": gauge("process_open_fds"),
		"leader": gauge("conclave_is_leader"), "applied": gauge("conclave_applied_index"),
	}
	return f, errors.Join(err, f.addDisk(n.data()))
}

func (f footprint) addDisk(dir string) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the node has just replaced it
		}
		if err != nil || info.IsDir() {
			return err
		}
		if path.Ext(name) != ".seg" {
			f["files"]++
		}
		size := int(info.Size()+1023) >> 10
		switch top, _, _ := strings.Cut(name, "/"); top {
		case datadir.JournalDir, datadir.UsageDir:
			f["logs-KiB"] += size
		case datadir.ClusterDir:
			f["raft-KiB"] += size
		default:
			f["disk-KiB"] += size
		}
		return nil
	})
}

func TestOnlyLastingGrowthIsALeak(t *testing.T) {
	for name, test := range map[string]struct {
		amount func(sample int) int // in multiples of the allowed growth
		passes bool
	}{
		"constant":           {func(int) int { return 5 }, true},
		"a cache that fills": {func(i int) int { return min(i, 30) }, true},
		"a sawtooth":         {func(i int) int { return 5 + i%10 }, true},
		"a late peak":        {func(i int) int { return 5 + i/85*100 }, true},
		"a steady rise":      {func(i int) int { return 5 + i/15 }, false},
		"a rising sawtooth":  {func(i int) int { return 5 + i%10 + i/15 }, false},
		"a late rise":        {func(i int) int { return max(60, i) }, false},
		"not measured":       {func(int) int { return 0 }, false},
	} {
		for resource, allowed := range allowedGrowth {
			samples := make([]footprint, 90)
			for i := range samples {
				samples[i] = maps.Clone(allowedGrowth)
				samples[i][resource] = test.amount(i) * allowed
			}
			if report, err := levelsOff(samples); (err == nil) != test.passes {
				t.Errorf("%s in %s: %v\n%s", name, resource, err, report)
			}
		}
	}
	if _, err := levelsOff(slices.Repeat([]footprint{allowedGrowth}, 3)); err == nil {
		t.Error("three samples passed")
	}
}
