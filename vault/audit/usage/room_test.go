package usage_test

import (
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func roomy(t *testing.T) usage.Config {
	return usage.Config{
		Dir: t.TempDir(), Key: datakey.New([datakey.Size]byte{}), Node: "n1", Boot: "b", MaxBytes: usage.MinMaxBytes, Now: time.Now,
		Logger: slog.New(slog.DiscardHandler), Sync: func(*os.File) error { return nil },
	}
}

func TestRotateBesideWriters(t *testing.T) {
	cfg := roomy(t)
	cfg.SegmentBytes = 4 << 10
	l := open(t, cfg)
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for i := range 200 {
				l.settle(i)
			}
		})
	}
	for range 50 {
		before := l.Durable()
		if err := l.Rotate(t.Context()); err != nil {
			t.Fatal(err)
		}
		if closed, err := l.Closed(); err != nil || closed[len(closed)-1].End+1 < before { // the newest file may have its link
			t.Fatalf("records below %d are not closed: %v, %v", before, closed, err)
		}
	}
	writers.Wait()
	l.stop()
	if s, err := usage.Walk(cfg.Dir, cfg.Key, nil); err != nil || s.Uses != 800 {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestFullInFollowsThePace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, roomy(t))
		defer l.stop()
		for range 70 {
			l.append(0, 100)
			time.Sleep(time.Minute)
		}
		if err := l.Rotate(t.Context()); err != nil {
			t.Fatal(err)
		}
		closed, err := l.Closed()
		if err != nil {
			t.Fatal(err)
		}
		const room = 52 << 20 // seven eighths, less the margin
		want := time.Duration(float64(room-closed[0].Size) / float64(closed[0].Size) * float64(70*time.Minute))
		before := l.FullIn()
		if (before - want).Abs() > want/20 {
			t.Errorf("full in %s, want %s", before, want)
		}
		if err := l.Drop(t.Context(), closed[0]); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if after := l.FullIn(); after < before+time.Hour {
			t.Errorf("full in %s after 70 minutes of records left, and in %s before", after, before)
		}
	})
}

// TestLastUsesOutliveARotation: a node that is killed just after an archive closed a file may have told nobody of the uses in it.
func TestLastUsesOutliveARotation(t *testing.T) {
	cfg := roomy(t)
	l := open(t, cfg)
	l.append(0, 3)
	if err := l.Rotate(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.stop()
	l = open(t, cfg)
	defer l.stop()
	if last := slices.Collect(l.Before); len(last) != 3 {
		t.Errorf("last uses: %v", last)
	}
}

func TestOnlyAResultIsALastUseAfterARestart(t *testing.T) {
	counts := map[usage.Outcome]bool{usage.Done: true, usage.NotVerified: false, usage.Withheld: false, usage.Refused: false}
	cfg := roomy(t)
	l := open(t, cfg)
	for outcome := range counts {
		e := usage.Entry{Time: time.Now(), KeyID: outcome.String(), Version: 1, Outcome: outcome}
		if _, err := l.Append(t.Context(), &e); err != nil {
			t.Fatal(err)
		}
	}
	l.stop()
	l = open(t, cfg)
	defer l.stop()
	last := slices.Collect(l.Before)
	for outcome, want := range counts {
		if got := slices.ContainsFunc(last, func(u usage.LastUse) bool { return u.Of.KeyID == outcome.String() }); got != want {
			t.Errorf("%s counts as a use: %t, want %t", outcome, got, want)
		}
	}
}

func TestAWithheldResultDoesNotHideTheUseBeforeIt(t *testing.T) {
	cfg := roomy(t)
	l := open(t, cfg)
	add := func(who string, outcome usage.Outcome, of uint64) uint64 {
		e := usage.Entry{Time: time.Now(), KeyID: "k", Version: 1, Action: "key.encrypt", Principal: who, Outcome: outcome, Of: of}
		if _, err := l.Append(t.Context(), &e); err != nil {
			t.Fatal(err)
		}
		return e.Sequence
	}
	add("served", usage.Done, 0)
	add("revoked", usage.Withheld, add("revoked", usage.Done, 0))
	l.stop()
	l = open(t, cfg)
	defer l.stop()
	if last := slices.Collect(l.Before); len(last) != 1 || last[0].Principal != "served" || last[0].Action != "key.encrypt" {
		t.Errorf("last uses: %v", last)
	}
}
