package api

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/uses"
)

// TestWhatIsNotRecordedIsSaid, with the number if there is one.
func TestWhatIsNotRecordedIsSaid(t *testing.T) {
	for want, e := range map[string]usage.Entry{
		"7 uses up to this point": {Kind: usage.KindGap, Missing: 7}, "possibly the uses in the last half second": {Kind: usage.KindCrash},
		"an unknown number of uses from 2026-01-02T03:04:05Z until the node was killed": {Kind: usage.KindLost,
			Since: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)},
	} {
		u := (logServer{}).useToPB(uses.Use{Node: "n1", Entry: e})
		if u.GetOutcome() != "not-recorded" || !strings.HasPrefix(u.GetReason(), want) ||
			u.GetMissing() != e.Missing || u.GetNode() != "n1" {
			t.Errorf("%s: %v", want, u)
		}
	}
}
