package usage_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// short opens a log that has 2 MiB left until uses stay out, and returns what makes room again.
func short(t *testing.T, dir string) (l *running, makeRoom func()) {
	t.Helper()
	cfg := config(dir)
	cfg.MaxBytes, cfg.SegmentBytes = usage.MinMaxBytes, 1
	l = open(t, cfg)
	for i := range 3 {
		l.settle(i)
	}
	l.stop()
	ballast := filepath.Join(dir, "00000000000000000000.seg")
	if err := os.Truncate(ballast, 50<<20); err != nil {
		t.Fatal(err)
	}
	cfg.SegmentBytes = 0
	l = open(t, cfg)
	l.AllowCounts(true)
	settleDown()
	return l, func() {
		if err := l.Drop(t.Context(), usage.Closed{Path: ballast}); err != nil {
			t.Fatal(err)
		}
		settleDown()
	}
}

// settleDown lets the log of a bubble flush, and look at its size.
func settleDown() {
	<-time.After(usage.FlushEvery)
	synctest.Wait()
}

func useBy(who, key string) *usage.Entry {
	return &usage.Entry{
		Time: time.Now(), KeyID: key, Key: key, Version: 1, Action: "key.sign", Principal: who, Address: "192.0.2.1:7", Bytes: 2,
		Outcome: usage.Done,
	}
}

// tally counts the records of each identity, and the uses that they stand for.
func tally(t *testing.T, dir string) (records, uses map[string]uint64, summaries []usage.Entry) {
	t.Helper()
	records, uses = map[string]uint64{}, map[string]uint64{}
	var all uint64
	s, err := usage.Walk(dir, testKey, func(e usage.Entry) error {
		if e.Kind == usage.KindUse {
			records[e.Principal]++
			uses[e.Principal] += e.Uses()
			all += e.Uses()
		}
		if e.Kind == usage.KindUse && !e.Since.IsZero() {
			summaries = append(summaries, e)
		}
		return nil
	})
	locked, errLocked := usage.Walk(dir, nil, nil)
	if err != nil || errLocked != nil || s.Missing != 0 || s.Uses != all || locked.Uses != all {
		t.Fatalf("%v, %v; %d missing; %d uses, counted as %d, and as %d without the key", err, errLocked, s.Missing, all, s.Uses, locked.Uses)
	}
	return records, uses, summaries
}

func TestOneIdentityCannotFillTheLog(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, makeRoom := short(t, dir)
		const rounds, flood = 30, 1000 // some 5 MiB
		record := func(e *usage.Entry) {
			if _, err := l.Append(t.Context(), e); err != nil {
				t.Fatal(err)
			}
		}
		for range rounds {
			for range flood {
				record(useBy("heavy", "k"))
			}
			record(useBy("light", "k"))
			settleDown()
		}
		if got := l.Summarised(); !strings.HasSuffix(got, "by heavy") {
			t.Errorf("the log says %q", got)
		}
		durable, single := useBy("heavy", "k"), useBy("heavy", "k")
		single.Single = true
		if record(single); l.Settle(t.Context(), durable) != nil || durable.Sequence == 0 || single.Sequence == 0 {
			t.Errorf("uses that need a record of their own have the numbers %d and %d", durable.Sequence, single.Sequence)
		}
		makeRoom()
		again := useBy("heavy", "k")
		if record(again); again.Sequence == 0 || l.Summarised() != "" {
			t.Errorf("with room again: record %d, %q", again.Sequence, l.Summarised())
		}
		l.stop()
		records, uses, summaries := tally(t, dir)
		if records["light"] != rounds || uses["heavy"] != rounds*flood+3 || records["heavy"] > rounds*flood/3 {
			t.Errorf("records %v of uses %v", records, uses)
		}
		if s := summaries[0]; s.Key != "k" || s.Action != "key.sign" || s.Address != "192.0.2.1:7" || s.Bytes != 2*s.Count ||
			!s.Since.Before(s.Time) || !strings.HasPrefix(s.Reason, "summary") {
			t.Errorf("a summary: %+v", s)
		}
	})
}

// After a theft, the log must say which of an identity's credentials was used.
func TestASummaryHasOneCredential(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, makeRoom := short(t, dir)
		const uses = 20_000
		for i := range uses {
			e := useBy("heavy", "k")
			if e.Credential = "own"; i >= uses-3 {
				e.Credential = "stolen"
			}
			if _, err := l.Append(t.Context(), e); err != nil {
				t.Fatal(err)
			}
		}
		makeRoom()
		l.stop()
		_, _, summaries := tally(t, dir)
		if !slices.ContainsFunc(summaries, func(e usage.Entry) bool { return e.Credential == "stolen" && e.Count == 3 }) {
			t.Errorf("the summaries are %+v", summaries)
		}
	})
}

func TestSummariesOfManyKeysAreBounded(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, makeRoom := short(t, dir)
		const keys = 20_000
		for i := range keys {
			if _, err := l.Append(t.Context(), useBy("heavy", fmt.Sprint("key-", i))); err != nil {
				t.Fatal(err)
			}
		}
		makeRoom()
		settleDown()
		page, err := l.Read(usage.Query{Limit: 10, KeyID: fmt.Sprint("key-", keys-1)})
		if err != nil || len(page.Entries) != 1 || page.Entries[0].KeyID != "" {
			t.Errorf("a key that may be in a summary of many has %+v, %v", page.Entries, err)
		}
		l.stop()
		if _, uses, summaries := tally(t, dir); uses["heavy"] != keys || len(summaries) != 33 {
			t.Errorf("%d summaries, and %d uses", len(summaries), uses["heavy"])
		}
	})
}

func TestDurableUsesAreRefusedBeforeTheyFillTheLog(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, _ := short(t, dir)
		defer l.stop()
		var err error
		for i := 0; err == nil && i < 1000; i++ {
			e := useBy("heavy", strings.Repeat("k", 500))
			e.Reason, e.RequestID, e.Credential, e.Factors, e.Door = e.Key, e.Key, e.Key, e.Key, e.Key
			if err = l.Settle(t.Context(), e); err == nil && e.Sequence == 0 {
				t.Fatal("a durable use has no record")
			}
		}
		light := useBy("light", "k")
		if _, other := l.Append(t.Context(), light); !errors.Is(err, usage.ErrFull) || other != nil || light.Sequence == 0 {
			t.Errorf("the flood ends with %v; another use has record %d, %v", err, light.Sequence, other)
		}
	})
}
