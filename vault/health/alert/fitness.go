package alert

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/vault/health/topology"
)

// DiskSlow and HSMFailing are raised by every node that hears the sick one, which may be unable to record an alert or
// to answer a status. They need no waiting times, because the measure of fitness has its own.
const DiskSlow, HSMFailing = "disk-slow", "hsm-failing"

func slowDisks(f Facts) string {
	var nodes []string
	all := topology.FitnessIn(f.Network)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if of := all[id]; of.DiskSlow {
			nodes = append(nodes, fmt.Sprintf("%s (now %s for an fsync)", id, of.DiskLatency.Round(time.Millisecond)))
		}
	}
	return named("the disk is slow, hangs or fails", nodes) + when(all[f.Node].DiskSlow, "%s", shortOfCPU(f))
}

// shortOfCPU ends an alert that rests on the node's own timing, which includes its waits for a CPU.
func shortOfCPU(f Facts) string {
	return when(f.CPUShortage != "", "; the cause may be that %s is short of CPU time: %s", f.Node, f.CPUShortage)
}

func failingHSMs(f Facts) string {
	var nodes []string
	for id, of := range topology.FitnessIn(f.Network) {
		if of.DeviceFails {
			nodes = append(nodes, string(id))
		}
	}
	slices.Sort(nodes)
	return named("the HSM does not sign, hangs, or comes and goes", nodes)
}
