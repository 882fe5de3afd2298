package console

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// period is a stretch of time that ends now, and how finely a chart divides it.
type period struct {
	Value, Label string
	length, step time.Duration
}

var periods = []period{
	{"1h", "last hour", time.Hour, 2 * time.Minute}, {"24h", "last 24 hours", day, time.Hour},
	{"7d", "last 7 days", 7 * day, 6 * time.Hour}, {"30d", "last 30 days", 30 * day, day},
}

// chart counts uses and refusals over time. Each has a scale of its own, or a few refusals would vanish beside many uses.
type chart struct {
	since          time.Time
	step           time.Duration
	uses, refusals []uint64
	read           time.Time // the time of the last record that was counted
	Unread         bool      // the search stopped there
	Missing        []string  // why there may have been other uses
}

// newChart begins at a whole step, so that its bars are hours and days of UTC.
func newChart(p period, now time.Time) *chart {
	since := now.Add(-p.length).Truncate(p.step)
	bars := int(now.Sub(since)/p.step) + 1
	return &chart{since: since, step: p.step, uses: make([]uint64, bars), refusals: make([]uint64, bars), read: since}
}

func (c *chart) misses(why string) {
	const shown = 5
	if !slices.Contains(c.Missing, why) && len(c.Missing) < shown {
		c.Missing = append(c.Missing, why)
	}
}

// count adds a record. A summary or a batch counts at the time of its record.
func (c *chart) count(u *vaultpb.Use) {
	c.read = u.GetTime().AsTime()
	i, n := min(max(0, int(c.read.Sub(c.since)/c.step)), len(c.uses)-1), max(1, u.GetCount())
	switch u.GetOutcome() {
	case "refused":
		c.refusals[i] += n + u.GetMissing()
	case "withheld":
		if c.refusals[i] += n; u.GetWithholds() != 0 { // an earlier record has counted it as done
			c.uses[i] -= min(n, c.uses[i])
		}
	case "not-recorded":
		c.misses(fmt.Sprintf("node %s has not recorded some uses before %s", u.GetNode(), plain.Date(c.read)))
	default:
		c.uses[i] += n
	}
}

// series is one row of bars. Positions and sizes are percentages.
type series struct {
	Total, Scale, Tone string
	Bars               []bar
	UnreadFrom         string // empty: all of it was read
}

type bar struct{ X, Y, Width, Height, Title string }

// Series returns the uses and the refusals.
func (c *chart) Series() []series {
	return []series{c.series(c.uses, "use", "good"), c.series(c.refusals, "refusal", "bad")}
}

func (c *chart) series(counts []uint64, noun, tone string) series {
	const gap, least = 0.15, 4 // of a bar's width; of the height, so that a single use is visible
	percent := func(n float64) string { return fmt.Sprintf("%.2f%%", n) }
	s, peak, width, total := series{Tone: tone}, slices.Max(counts), 100/float64(len(counts)), 0
	for i, n := range counts {
		if total += int(n); n == 0 {
			continue
		}
		height := max(least, 100*float64(n)/float64(peak))
		s.Bars = append(s.Bars, bar{
			percent(width * float64(i)), percent(100 - height), percent(width * (1 - gap)), percent(height),
			plain.Count(int(n), noun) + " from " + plain.Date(c.since.Add(time.Duration(i)*c.step)),
		})
	}
	if s.Total = plain.Count(total, noun); peak > 0 {
		s.Scale = fmt.Sprintf("at most %s in %s", plain.Number(peak), plain.Duration(c.step))
	}
	if c.Unread {
		s.Total, s.UnreadFrom = "At least "+s.Total, percent(width*float64(c.read.Sub(c.since))/float64(c.step))
	}
	return s
}

// Since labels the beginning of the axis.
func (c *chart) Since() string { return plain.Date(c.since) }

// Read is how far the search came.
func (c *chart) Read() string { return plain.Date(c.read) }
