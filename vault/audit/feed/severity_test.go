package feed_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func TestALeastSeverityDropsWholeAlertsAndNothingElse(t *testing.T) {
	all := []string{"notice", "warning", "critical", "of a later release"}
	for least, want := range map[string][]string{"": all, "notice": all, "warning": all[1:], "critical": all[2:]} {
		play(t, func(n *node) {
			n.stop()
			n.after(0)
			n.cfg.MinSeverity = least
			n.start()
			n.event(0, "key.create")
			n.use("dear", "key.sign")
			for _, action := range []string{feed.Raised, feed.Cleared} {
				for _, severity := range all {
					<-n.cfg.Usage.AppendAlert(action, "what", usage.Alert{Name: "name", Severity: severity})
				}
			}
			got := map[string][]string{}
			for _, r := range n.after(time.Minute) {
				got[r.Action] = append(got[r.Action], r.Severity)
			}
			if !slices.Equal(got[feed.Raised], want) || !slices.Equal(got[feed.Cleared], want) {
				t.Errorf("from %q on, the receiver got %q", least, got)
			}
			if len(got["key.create"]) != 1 || len(got["key.sign"]) != 1 {
				t.Errorf("from %q on, other records are missing: %q", least, got)
			}
			if backlog := n.feeds.Status()[0].Backlog; backlog != 0 {
				t.Errorf("from %q on, %d records are still to be sent", least, backlog)
			}
		})
	}
}
