package cluster

import (
	"testing"
	"time"
)

func TestFailedElectionsAreForgotten(t *testing.T) {
	for name, c := range map[string]struct {
		took, lasted time.Duration // the election that succeeds, and its leader
		want         int
	}{
		"a quick success":     {took: 10 * time.Millisecond, want: 0},
		"a slow success":      {took: 7 * time.Second, want: 4},
		"a leader that lasts": {took: 7 * time.Second, lasted: time.Minute, want: 2},
	} {
		var e election
		now := time.Unix(0, 0)
		for term := range uint64(6) { // the term at the start, four that fail, and one that succeeds
			e.observe(term+1, false, now)
		}
		for passed := time.Duration(0); passed <= c.lasted; passed += time.Second {
			e.observe(6, true, now.Add(c.took+passed))
		}
		if e.failed != c.want {
			t.Errorf("%s: %d failures count, want %d", name, e.failed, c.want)
		}
	}
}
