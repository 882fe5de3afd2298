package transit

import (
	"strconv"
	"testing"
	"time"
)

func TestWarningsAreBoundedInEachPeriod(t *testing.T) {
	var log CallerLog
	start := time.Unix(0, 0)
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{0, maxWarnings}, {warningPeriod - 1, 0}, {warningPeriod, maxWarnings}} {
		lines := 0
		for i := range 2 * maxWarnings {
			if log.due(callerRoute{caller: strconv.Itoa(i)}, start.Add(step.after)) {
				lines++
			}
		}
		if lines != step.want {
			t.Errorf("after %s: %d lines, want %d", step.after, lines, step.want)
		}
	}
}
