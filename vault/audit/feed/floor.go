package feed

import (
	"encoding/json"
	"math"
	"os"
)

// Needed is the first leaf of the lifecycle log that a feed may still read, also after a crash.
func (all Feeds) Needed() uint64 {
	first := uint64(math.MaxUint64)
	for _, f := range all {
		if f.cfg.OnlyAlerts {
			continue
		}
		var saved cursor
		if b, err := os.ReadFile(f.cfg.Cursor); err != nil || json.Unmarshal(b, &saved) != nil || saved.Cluster != f.cfg.Cluster {
			return 0
		}
		if head := f.cfg.Head(); head.Epoch > saved.Epoch { // it goes back to where the epoch began
			saved.Leaf = min(saved.Leaf, head.Begins)
		}
		first = min(first, saved.Leaf-min(saved.Leaf, 1)) // a feed that begins again reads the event before its cursor
	}
	return first
}

// skipDropped moves the cursor up to the journal's floor, and tells the receiver what it does not get.
func (r *reader) skipDropped() {
	floor := r.cfg.Journal.Floor().Leaf
	if r.at.Leaf < floor {
		n := notice("events.archived", "the events from leaf %d to %d are not on this node and are not sent; they are in the archives: conclave log list --data-dir", r.at.Leaf, floor-1)
		n.Leaf = new(floor)
		r.out = append(r.out, n)
	}
	if r.at.Leaf <= floor {
		r.at.Leaf, r.at.Event = floor, ""
	}
}
