package alert_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/health/alert"
)

func TestOnlyALeaderThatLastsEndsAnOutage(t *testing.T) {
	play(t, alert.Facts{}, func(n *node) {
		none := func() { n.facts = alert.Facts{Leaderless: true} }
		elected := func() { n.facts = alert.Facts{NewLeader: true} }
		lasting := func() { n.facts = alert.Facts{} }

		n.after(none, 5*time.Second, "") // one election
		n.after(elected, 5*time.Second, "")
		n.after(lasting, time.Minute, "")

		n.after(none, 5*time.Second, "")
		n.after(elected, 5*time.Second, "")
		n.after(none, 5*time.Second, "+node-alone")
		n.after(elected, time.Minute, "")
		n.after(lasting, 15*time.Second, "")
		n.after(none, 5*time.Second, "")
		n.after(lasting, 20*time.Second, "-node-alone")
	})
}
