package space

import (
	"math"
	"time"
)

const (
	// sampleEvery and samples are how the free space of the last day is remembered.
	sampleEvery, samples = 10 * time.Minute, 24*6 + 1
	// lately is the other span that counts: what grows since an hour is not hidden by a quiet day.
	lately = 6
	// parts of a span must all show growth. A burst that is shorter than one part touches at most two, so it predicts nothing.
	parts = 3
)

// growth remembers how the free space went down.
type growth []sample

type sample struct {
	at   time.Time
	free uint64
}

func (g *growth) add(now time.Time, free uint64) {
	if n := len(*g); n > 0 && now.Sub((*g)[n-1].at) < sampleEvery {
		return
	}
	if *g = append(*g, sample{now, free}); len(*g) > samples {
		*g = (*g)[1:]
	}
}

// until is how long free lasts down to a limit at the faster of the last hour's pace and the last day's; 0: not known, or for ever.
func (g growth) until(free, limit uint64) time.Duration {
	last := len(g) - 1
	if last < lately || free <= limit {
		return 0
	}
	perSecond := max(g.pace(0), g.pace(last-lately))
	if perSecond <= 0 {
		return 0
	}
	const century = 100 * 365 * 24 * 3600
	return time.Duration(min(float64(free-limit)/perSecond, century)) * time.Second
}

// pace is the growth that has lasted since a sample, in bytes a second: that of the slowest part of the span.
func (g growth) pace(since int) float64 {
	slowest, span := math.Inf(1), len(g)-1-since
	for part := range parts {
		first, last := g[since+span*part/parts], g[since+span*(part+1)/parts]
		slowest = min(slowest, (float64(first.free)-float64(last.free))/last.at.Sub(first.at).Seconds())
	}
	return slowest
}
