package alert_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

func TestARoundTripNearTheLimitDoesNotFlap(t *testing.T) {
	play(t, alert.Facts{}, func(n *node) {
		measure := func(d time.Duration) func() {
			return func() {
				n.facts.Network = []topology.View{{Setting: topology.LAN, Links: []topology.Link{{RoundTrip: d, Steady: true}}}}
			}
		}
		near, far := measure(49*time.Millisecond), measure(51*time.Millisecond)
		waver := func() {
			for range 5 {
				n.after(far, time.Minute, "")
				n.after(near, time.Minute, "")
			}
		}
		waver()
		n.after(far, 3*time.Minute, "+network-timers-short")
		waver()
		n.after(near, 5*time.Minute, "-network-timers-short")
	})
}
