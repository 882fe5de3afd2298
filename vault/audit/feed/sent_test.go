package feed_test

import (
	"testing"
	"time"
)

func TestSentIsWhatNoCrashAsksForAgain(t *testing.T) {
	play(t, func(n *node) {
		sent := func(want uint64) {
			n.Helper()
			if got, slowest := n.feeds.Sent(); got != want || slowest != "siem" {
				n.Fatalf("sent below %d to %q, want %d", got, slowest, want)
			}
		}
		time.Sleep(2 * settle)
		safe := n.cfg.Usage.Durable() - 1
		sent(safe)
		n.locked(func() { n.dead = true })
		n.use("dear", "key.sign")
		must(n, n.cfg.Usage.Rotate(n.Context()))
		time.Sleep(2 * settle)
		sent(safe)
		n.locked(func() { n.dead = false })
		time.Sleep(2 * settle)
		sent(n.cfg.Usage.Durable() - 1) // all of the closed file
	})
}
