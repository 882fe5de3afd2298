package main

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/internal/seed"
)

const ms = time.Millisecond

// arrivals is a device that notes when packets come.
type arrivals struct {
	since time.Time
	at    []time.Duration
}

func (a *arrivals) Write(b []byte) (int, error) {
	a.at = append(a.at, time.Since(a.since))
	return len(b), nil
}

func TestALinkDelaysLimitsAndLoses(t *testing.T) {
	for name, c := range map[string]struct {
		quality     quality
		least, most int // of 1,000 packets of 1,000 bytes that are sent at once
		last        time.Duration
	}{
		"delay":     {quality{delay: 40 * ms}, 1000, 1000, 40 * ms},
		"bandwidth": {quality{delay: 40 * ms, bits: 8_000_000}, 251, 251, (40 + 251) * ms},
		"loss":      {quality{loss: 0.1}, 840, 960, 0},
		"mtu":       {quality{mtu: 999}, 0, 0, 0},
		"cut":       {quality{loss: 1}, 0, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, device := newLink(seed.Rand(t)), &arrivals{since: time.Now()}
				l.change(func(q *quality) { *q = c.quality })
				for range 1000 {
					l.send(device, make([]byte, 1000))
				}
				close(l.queue)
				l.deliver()
				if n := len(device.at); n < c.least || n > c.most || n > 0 && device.at[n-1] != c.last {
					t.Errorf("%d packets arrived: %v", n, device.at[max(0, n-1):])
				}
			})
		})
	}
}

func TestAGapCountsEvenIfItDoesNotEnd(t *testing.T) {
	for until, want := range map[time.Duration]time.Duration{3 * time.Second: 2050 * ms, time.Hour: 9050 * ms} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			began, down := time.Now(), errors.New("down")
			gap, err := longestGap(ctx, 50*ms, func() error {
				if at := time.Since(began); at >= time.Second && at < until {
					return down
				}
				return nil
			})
			if gap != want || !errors.Is(err, down) {
				t.Errorf("down until %v: a gap of %v and %v, want %v", until, gap, err, want)
			}
		})
	}
}

func TestTheMinimumOfAWrite(t *testing.T) {
	for name, want := range map[string][]int64{"three": {80, 160, 260}, "five": {80, 160, 260, 150, 200}} {
		var got []int64
		for site := range layouts[name].sites() {
			got = append(got, layouts[name].minimum(site, 0).Milliseconds())
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s sites: %v, want %v", name, got, want)
		}
	}
}

func TestRowsAreChosenByName(t *testing.T) {
	chosen, err := choose(tables(layouts["five"]), "two-lost,create")
	if err != nil || len(chosen) != 2 || !slices.Equal(names(chosen), []string{"create", "two-lost"}) {
		t.Errorf("got %q in %d tables, %v", names(chosen), len(chosen), err)
	}
	if chosen, err := choose(tables(layouts["three"]), "sick"); err != nil || len(names(chosen)) != 6 {
		t.Errorf("the table sick has %q, %v", names(chosen), err)
	}
	if _, err := choose(tables(layouts["three"]), "two-lost"); err == nil {
		t.Error("three sites can lose two")
	}
}
