// Package duration defines the one syntax of durations in flags and files.
package duration

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// Parse reads whole days (90d), whole years of 365 days (1y), or what time.ParseDuration reads. It refuses negative durations.
func Parse(text string) (time.Duration, error) {
	for unit, length := range map[string]time.Duration{"d": day, "y": year} {
		number, ok := strings.CutSuffix(text, unit)
		if n, err := strconv.ParseUint(number, 10, 16); ok && err == nil && time.Duration(n) <= 200*year/length { // more could overflow
			return time.Duration(n) * length, nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("%.40q is not a duration like 90d, 1y or 12h", text)
	}
	return d, nil
}
