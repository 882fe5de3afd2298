package feed_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// TestAFeedHoldsEventsAndSaysWhatLeft all the same.
func TestAFeedHoldsEventsAndSaysWhatLeft(t *testing.T) {
	play(t, func(n *node) {
		for leaf, action := range []fsm.Action{"e0", "e1", "e2"} {
			n.event(uint64(leaf), action)
		}
		n.want("e0 e1 e2")
		n.locked(func() { n.dead = true })
		n.event(3, "e3")
		n.want("")
		if first := n.feeds.Needed(); first != 2 {
			n.Errorf("it needs the events from %d on", first)
		}
		must(n, n.cfg.Journal.Raise(8, make([][32]byte, 1)))
		n.event(8, "e8")
		n.locked(func() { n.dead = false })
		n.want("events.archived e8")
	})
}
