package plain_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport/advice/plain"
)

const day = 24 * time.Hour

func TestShortFromNow(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "now", 999 * time.Millisecond: "now", -2 * time.Second: "2s ago", 89 * time.Second: "in 89s",
		-90 * time.Second: "2m ago", 89 * time.Minute: "in 89m", -2 * time.Hour: "2h ago",
		35 * time.Hour: "in 35h", -36 * time.Hour: "2d ago", 30*day - time.Minute: "in 30d",
		-3 * 365 * day: "3y ago", -1 << 63: "292y ago",
	} {
		if got := plain.ShortFromNow(d); got != want {
			t.Errorf("%v: %q, want %q", d, got, want)
		}
	}
}

func TestTheFormsOfADuration(t *testing.T) {
	type forms struct{ exact, short, past, latency string }
	for d, want := range map[time.Duration]forms{
		80 * time.Millisecond:   {"80 milliseconds", "80ms", "just now", "80ms"},
		1540 * time.Millisecond: {"1.54 seconds", "1.54s", "just now", "1.5s"},
		110 * time.Minute:       {"1 hour 50 minutes", "1h50m", "110 minutes ago", "6600s"},
		70 * time.Hour:          {"2 days 22 hours", "70h", "3 days ago", "252000s"},
		day:                     {"24 hours", "1d", "24 hours ago", "86400s"},
	} {
		if got := (forms{plain.Duration(d), plain.ShortDuration(d), plain.FromNow(-d), plain.Latency(d)}); got != want {
			t.Errorf("%v: %q, want %q", d, got, want)
		}
	}
}

func TestTimesAreInUTC(t *testing.T) {
	at := time.Date(2027, 1, 1, 0, 30, 5, 9, time.FixedZone("CET", 3600))
	got := []string{plain.Day(at), plain.Date(at), plain.Time(at), plain.Stamp(at)}
	if !slices.Equal(got, []string{"2026-12-31", "2026-12-31 23:30 UTC", "2026-12-31 23:30:05 UTC", "2026-12-31T23:30:05Z"}) {
		t.Errorf("%q", got)
	}
}
