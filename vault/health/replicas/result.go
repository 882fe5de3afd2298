package replicas

import (
	"maps"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Result is the outcome of one comparison. It is not modified once it is shared.
type Result struct {
	Began fsm.Time `cbor:"began"` // by the leader's clock
	// Index is that of the states that were compared; 0 if no node was.
	Index    uint64       `cbor:"index,omitempty"`
	Compared []fsm.NodeID `cbor:"compared,omitempty"`
	Skipped  []Skipped    `cbor:"skipped,omitempty"`
	// Groups is empty unless replicas differ. The nodes of each group have equal records. The groups come from an earlier comparison
	// if this one found no difference, but had to skip some of their nodes.
	Groups [][]fsm.NodeID `cbor:"groups,omitempty"`
}

// Skipped is a member that was not compared.
type Skipped struct {
	Node fsm.NodeID `cbor:"node"`
	Why  string     `cbor:"why"`
}

// Report is what a node knows of the comparisons.
type Report struct {
	Last *Result `cbor:"last,omitempty"` // nil until the first one has ended
	// Running is the Began of a comparison that has not ended; zero if there is none.
	Running fsm.Time `cbor:"running,omitempty"`
}

// How long after a comparison the next one is due.
const (
	everyDay = 24 * time.Hour
	// whileSkipped is short enough to compare a node on the day on which it returns.
	whileSkipped = time.Hour
	// whileDiffering clears the alert soon after a repair.
	whileDiffering = 5 * time.Minute
)

// nextIsDue also says yes if the clock was set back.
func (r *Result) nextIsDue(now fsm.Time) bool {
	interval := everyDay
	switch {
	case len(r.Groups) > 0:
		interval = whileDiffering
	case len(r.Skipped) > 0:
		interval = whileSkipped
	}
	age := now.Sub(r.Began)
	return age >= interval || age < 0
}

// group fills in Compared and Groups.
func (r *Result) group(digests map[fsm.NodeID][32]byte) {
	r.Compared = slices.Sorted(maps.Keys(digests))
	var groups [][]fsm.NodeID
	for _, node := range r.Compared {
		at := slices.IndexFunc(groups, func(g []fsm.NodeID) bool { return digests[g[0]] == digests[node] })
		if at < 0 {
			at, groups = len(groups), append(groups, nil)
		}
		groups[at] = append(groups[at], node)
	}
	if len(groups) > 1 {
		r.Groups = groups
	}
}

// keepUnresolved takes over an earlier difference if a member that it names was skipped.
func (r *Result) keepUnresolved(earlier *Result) {
	if earlier == nil || len(r.Groups) > 0 {
		return
	}
	named := slices.Concat(earlier.Groups...)
	if slices.ContainsFunc(r.Skipped, func(s Skipped) bool { return slices.Contains(named, s.Node) }) {
		r.Groups = earlier.Groups
	}
}
