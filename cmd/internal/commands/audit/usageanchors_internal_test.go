package audit

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// TestALogThatBeginsAfterAnAnchorIsNotWhole: a forger removes all files, and writes another history on from the last anchor. The node anchors that, too.
func TestALogThatBeginsAfterAnAnchorIsNotWhole(t *testing.T) {
	at := time.Date(2026, 3, 1, 9, 0, 0, 0, time.UTC)
	a := &anchorCheck{node: "n1", heads: make([]usage.Head, 2), events: []anchorEvent{{leaf: 7, at: at}, {leaf: 9, at: at.Add(time.Hour)}}}
	verdict, err := a.verdict(usage.Comparison{Earlier: 1, Matched: 1, Proven: 20}, 20)
	if verdict != "begins late" || err == nil || !strings.Contains(err.Error(), "--since 2026-03-01T09:00:00.001Z") {
		t.Errorf("%s, %v", verdict, err)
	}
}
