package usage

import (
	"slices"
	"time"
)

// Cause says why uses may be missing from an answer. The values are stored, and sent to nodes and clients.
type Cause string

// Causes of gaps. A node finds the first six in its own summary.
const (
	GapMissing     Cause = "missing"     // records were moved away or damaged before the summary had them
	GapFull        Cause = "full"        // uses stayed out of the log, and the summary does not have them either
	GapCrash       Cause = "crash"       // a process ended with uses in its memory
	GapIndexing    Cause = "indexing"    // the summary is behind the log, or cannot be read
	GapEvicted     Cause = "evicted"     // the summary reached its size, and forgot versions
	GapTruncated   Cause = "truncated"   // the end of the log was cut off or rewritten
	GapUnreachable Cause = "unreachable" // the node did not answer
	GapRemoved     Cause = "removed"     // the node left the cluster with its summary
	GapRestored    Cause = "restored"    // the cluster was restored from a backup
	GapPublic      Cause = "public"      // only operations with public keys are missing: see Found.PublicSince
)

// Lasts reports whether a gap of this cause is still open, so that its end is only the time of the answer.
func (c Cause) Lasts() bool { return c == GapUnreachable || c == GapIndexing }

// Gap is a time in which there may have been uses, of any key, that an answer lacks.
type Gap struct {
	Cause Cause
	From  time.Time // zero: from the beginning
	To    time.Time
}

// Brief reports whether the gap can hide only the last moments before a crash.
func (g Gap) Brief() bool { return g.Cause == GapCrash }

// maxGaps bounds the gaps of one cause. Beyond it the two oldest become one, so the summary never claims more than it has.
const maxGaps = 8

// withGap returns a new list that also covers the time between from and to, which a clock step may have reversed.
func withGap(gaps []Gap, cause Cause, from, to time.Time) []Gap {
	if to.Before(from) {
		from, to = to, from
	}
	var out []Gap
	same := []Gap{{cause, from, to}}
	for _, g := range gaps {
		if g.Cause == cause {
			same = append(same, g)
		} else {
			out = append(out, g)
		}
	}
	slices.SortFunc(same, func(a, b Gap) int { return a.From.Compare(b.From) })
	for i := len(same) - 1; i > 0; i-- {
		if !same[i].From.After(same[i-1].To) || (i == 1 && len(same) > maxGaps) {
			if same[i].To.After(same[i-1].To) {
				same[i-1].To = same[i].To
			}
			same = slices.Delete(same, i, i+1)
		}
	}
	return append(out, same...)
}
