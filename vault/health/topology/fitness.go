package topology

import (
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Fitness is how well a node's disk, device and links work. cluster.Fitness explains the fields.
type Fitness struct {
	DiskLatency time.Duration `cbor:"disk_latency"`
	DiskSlow    bool          `cbor:"disk_slow"`
	DiskStalled bool          `cbor:"disk_stalled"`
	DeviceFails bool          `cbor:"device_fails"`
	FaultyLinks uint32        `cbor:"faulty_links"`
}

// FitnessIn returns each node's fitness by its own view, or else as another node has heard it.
func FitnessIn(views []View) map[fsm.NodeID]Fitness {
	all := map[fsm.NodeID]Fitness{}
	for _, v := range views {
		for id, f := range v.Fitness {
			if _, known := all[id]; !known || id == v.Node {
				all[id] = f
			}
		}
	}
	return all
}
