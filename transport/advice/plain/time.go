package plain

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// units has the least duration for which Duration uses each.
var units = []struct {
	name          string
	length, least time.Duration
}{{"day", day, 2 * day}, {"hour", time.Hour, time.Hour}, {"minute", time.Minute, time.Minute}}

// Duration writes a duration exactly: "24 hours", "7 days", "1 hour 50 minutes".
func Duration(d time.Duration) string {
	if d > 0 && d < time.Second {
		return measure(float64(d)/float64(time.Millisecond), "millisecond")
	}
	var parts []string
	for _, unit := range units {
		if d >= unit.least {
			parts, d = append(parts, Count(int(d/unit.length), unit.name)), d%unit.length
		}
	}
	if d != 0 || len(parts) == 0 {
		parts = append(parts, measure(d.Seconds(), "second"))
	}
	return strings.Join(parts, " ")
}

func measure(n float64, unit string) string {
	if n != 1 {
		unit += "s"
	}
	return strconv.FormatFloat(n, 'f', -1, 64) + " " + unit
}

// Roughly rounds a duration to the largest unit of which it has at least two: "3 days", "90 minutes".
func Roughly(d time.Duration) string {
	for _, u := range units {
		if d >= 2*u.length {
			return Count(int(d.Round(u.length)/u.length), u.name)
		}
	}
	return Count(int(max(0, d)/time.Second), "second")
}

// FromNow writes how far ahead a time is: "in 3 days", "2 hours ago".
func FromNow(d time.Duration) string {
	switch {
	case d >= 0:
		return "in " + Roughly(d)
	case d > -time.Minute:
		return "just now"
	}
	return Roughly(d.Abs()) + " ago"
}

// ShortDuration writes a duration exactly, as flags take it: "30d", "1h30m".
func ShortDuration(d time.Duration) string {
	switch text := d.String(); {
	case d == 0 || d%time.Minute != 0:
		return text
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	default:
		return strings.TrimSuffix(text, "0s")
	}
}

// ShortRoughly is Roughly for a table's cell: "3h", "29d".
func ShortRoughly(d time.Duration) string {
	const year = 365 * day
	unit, symbol := year, "y"
	switch {
	case d < 90*time.Second:
		unit, symbol = time.Second, "s"
	case d < 90*time.Minute:
		unit, symbol = time.Minute, "m"
	case d < 36*time.Hour:
		unit, symbol = time.Hour, "h"
	case d < 2*year:
		unit, symbol = day, "d"
	}
	return fmt.Sprintf("%d%s", d.Round(unit)/unit, symbol)
}

// ShortFromNow is FromNow for a table's cell: "3h ago", "in 29d".
func ShortFromNow(d time.Duration) string {
	switch {
	case d.Abs() < time.Second:
		return "now"
	case d == math.MaxInt64: // the year 9999, which stands for no end, is further ahead than a duration can say
		return "never"
	case d > 0:
		return "in " + ShortRoughly(d)
	}
	return ShortRoughly(d.Abs()) + " ago"
}

// Latency writes a measured wait: "12ms", and from one second on, "3.4s".
func Latency(d time.Duration) string {
	if d > 0 && d < time.Second {
		return max(time.Millisecond, d.Round(time.Millisecond)).String()
	}
	return fmt.Sprintf("%gs", d.Round(100*time.Millisecond).Seconds())
}

// Day writes the day of a time in UTC.
func Day(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// Date writes a time to the minute, in UTC like the logs.
func Date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// Time is Date to the second.
func Time(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// Stamp writes a time as flags take it and scripts read it: RFC 3339 in UTC, to the second.
func Stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
