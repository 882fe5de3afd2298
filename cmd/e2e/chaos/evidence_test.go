package main

import (
	"testing"
	"time"
)

// TestEvidenceOfRunningNodes: only what the final judgement will confirm ends a campaign early.
func TestEvidenceOfRunningNodes(t *testing.T) {
	p := play(t)
	signed := use{node: "m1", subject: drill, id: "a", start: sec, end: 9 * sec, signed: true, index: 10}
	for name, c := range map[string]struct {
		recordedAt int // in seconds; 0: there is no record
		key        string
		kills      []kill
		want       bool
	}{
		"recorded before the acknowledgement": {recordedAt: 2},
		"recorded after it":                   {recordedAt: 7, want: true},
		"a lead key is recorded after it":     {recordedAt: 7, key: leadKeys[0]},
		"not recorded yet":                    {},
		"not recorded, and killed":            {kills: []kill{{node: "m1", at: 10 * sec, gone: 10 * sec}}, want: true},
	} {
		h := &history{began: p.began, uses: []use{signed}, kills: c.kills}
		h.restricted(restriction{subject: drill, acked: 5 * time.Second})
		logs := map[string][]record{}
		if c.recordedAt != 0 {
			e := p.entry("a", 10, c.recordedAt)
			e.Key = c.key
			logs["m1"] = []record{{Entry: e}}
		}
		if got := h.snapshot().violates(logs, p.lives); got != c.want {
			t.Errorf("%s: evidence %t", name, got)
		}
		if len(h.uses) != 1 || h.uses[0] != signed {
			t.Errorf("%s: the history was changed: %+v", name, h.uses)
		}
	}
}
