package usage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/bbolt"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/seed"
)

// indexed is a log in virtual time, with all that it ever recorded.
type indexed struct {
	*Log
	t      *testing.T
	config Config
	step   atomic.Int64 // of the wall clock, in nanoseconds; the log's goroutine reads it
	stop   func()

	records   map[uint64]Entry // by a full scan, including files that have left
	stayedOut []Entry
}

func newIndexed(t *testing.T) *indexed {
	n := &indexed{t: t, records: map[uint64]Entry{}}
	n.config = Config{
		Dir: t.TempDir(), Key: datakey.New([datakey.Size]byte{7}), Node: "n1", Logger: slog.New(slog.DiscardHandler), SegmentBytes: 16 << 10,
		Now:  func() time.Time { return time.Now().Add(time.Duration(n.step.Load())).UTC() },
		Sync: func(*os.File) error { return nil },
	}
	n.start(true)
	t.Cleanup(func() { n.stop() })
	return n
}

func (n *indexed) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// start without a summary is how release 0.4 runs: it leaves the file alone.
func (n *indexed) start(withSummary bool) {
	n.config.Boot += "b"
	l, err := Open(n.config)
	n.must(err)
	l.index.closed = !withSummary
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- l.Run(ctx) }()
	n.Log, n.stop = l, func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			n.t.Error(err)
		}
	}
	synctest.Wait()
}

func (n *indexed) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// crash continues with a copy of the disk as it is now.
func (n *indexed) crash() {
	synctest.Wait()
	disk := n.t.TempDir()
	n.must(os.CopyFS(disk, os.DirFS(n.config.Dir)))
	n.stop()
	n.config.Dir = disk
	n.start(true)
}

func (n *indexed) use(key string, version uint32, who string, outcome Outcome, count uint64) Entry {
	e := Entry{
		Time: n.Now(), KeyID: key, Key: key, Version: version, Action: "key.decrypt", Principal: who, Address: "192.0.2.1:7",
		Outcome: outcome, Count: count,
	}
	_, err := n.Append(n.t.Context(), &e)
	if n.must(err); e.Sequence == 0 {
		n.stayedOut = append(n.stayedOut, e)
	}
	return e
}

func (n *indexed) scan() {
	n.must(n.drain(n.t.Context()))
	_, err := Walk(n.config.Dir, n.config.Key, func(e Entry) error { n.records[e.Sequence] = e; return nil })
	n.must(err)
}

func (n *indexed) archive() {
	n.must(n.Rotate(n.t.Context()))
	n.scan()
	closed, err := n.Closed()
	n.must(err)
	for _, c := range closed {
		n.must(n.Drop(n.t.Context(), c))
	}
}

func (n *indexed) lookup(keys ...string) Found {
	found, err := n.Lookup(n.t.Context(), Lookup{KeyIDs: keys})
	n.must(err)
	return found
}

// results returns the uses whose results left the node.
func (n *indexed) results() []Entry {
	n.scan()
	withheld, all := map[uint64]bool{}, slices.Clone(n.stayedOut)
	for _, e := range n.records {
		withheld[e.Of] = true
	}
	for _, e := range n.records {
		if !withheld[e.Sequence] {
			all = append(all, e)
		}
	}
	return slices.DeleteFunc(all, func(e Entry) bool { return e.Outcome != Done })
}

var someKeys = []string{"payments", "backups", "crowded"}

// compare demands that the summary invents nothing, and has every use that no gap covers, under its caller or in the overflow.
func (n *indexed) compare(mayHaveGaps, clockWentBack bool) {
	found := n.lookup(someKeys...)
	gaps := slices.DeleteFunc(found.Gaps, Gap.Brief)
	if len(gaps) > 0 && !mayHaveGaps {
		n.t.Fatalf("gaps without a cause: %v", gaps)
	}
	type caller struct {
		of  Version
		who string // empty: all of them
	}
	most, least, got, overflows := map[caller]Tally{}, map[caller]Tally{}, map[caller]Tally{}, map[Version]bool{}
	add := func(to map[caller]Tally, of Version, who string, uses Tally) {
		for _, c := range slices.Compact([]caller{{of, who}, {of, ""}}) {
			sum := to[c]
			sum.Add(uses)
			to[c] = sum
		}
	}
	for _, e := range n.results() {
		of, uses := Version{e.KeyID, e.Version}, Tally{e.Uses(), e.Time, e.Time}
		add(most, of, e.Principal, uses)
		if !slices.ContainsFunc(gaps, func(g Gap) bool { return clockWentBack || (!e.Time.Before(g.From) && !e.Time.After(g.To)) }) {
			add(least, of, e.Principal, uses)
		}
	}
	for _, l := range found.Lines {
		if l.Source.Outcome == Done {
			add(got, l.Of, l.Source.Principal, l.All)
			overflows[l.Of] = overflows[l.Of] || l.Source.Overflow()
		}
	}
	for c, uses := range got {
		if uses.Count > most[c].Count || (uses.Last.After(most[c].Last) && c.who != "" && c.who != "withheld") {
			n.t.Fatalf("%v: the summary has %v, the log only %v", c, uses, most[c])
		}
	}
	for c, want := range least {
		if uses := got[c]; (c.who == "" || !overflows[c.of]) && (uses.Count < want.Count || uses.Last.Before(want.Last)) {
			n.t.Fatalf("%v: the summary has %v, but the log %v outside the gaps %v", c, uses, want, gaps)
		}
	}
}

// compareSearch demands that a search finds the same records with and without the index.
func (n *indexed) compareSearch(q Query) {
	all := func(q Query, read func(Query) (Page, error)) (found []Entry) {
		for {
			p, err := read(q)
			n.must(err)
			if found, q.From = append(found, p.Entries...), p.Next; p.Done {
				return found
			}
		}
	}
	want := all(q, func(q Query) (Page, error) { return ReadDir(n.config.Dir, n.config.Key, q, n.Durable()) })
	if got := all(q, n.Read); !slices.Equal(got, want) {
		n.t.Fatalf("%+v finds %d records, and a full scan %d", q, len(got), len(want))
	}
}

func (n *indexed) traffic(r *rand.Rand) {
	key := someKeys[r.IntN(2)]
	for range r.IntN(30) {
		who, outcome := []string{"alice", "robert", "withheld"}[r.IntN(3)], []Outcome{Done, Done, NotVerified, Refused, Withheld}[r.IntN(5)]
		e := n.use(key, 1+r.Uint32N(3), who, outcome, r.Uint64N(3))
		if who == "withheld" && e.Sequence != 0 && outcome <= NotVerified && r.IntN(2) == 0 {
			e.Outcome, e.Of = Withheld, e.Sequence
			_, err := n.Append(n.t.Context(), &e)
			n.must(err)
		}
	}
}

func (n *indexed) damage(r *rand.Rand) {
	file, err := os.ReadFile(n.index.path())
	n.must(err)
	switch page := file[r.IntN(len(file)/pageBytes)*pageBytes:][:pageBytes]; r.IntN(4) {
	case 0:
		file = file[:r.IntN(len(file))]
	case 1:
		clear(page)
	case 2:
		page[r.IntN(64)] ^= 1 << r.IntN(8)
	default:
		for range 20 {
			file[r.IntN(len(file))]++
		}
	}
	n.must(os.WriteFile(n.index.path(), file, 0o600))
}

func TestTheSummaryAgreesWithAFullScan(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	r := seed.Rand(t)
	for round := range 12 {
		synctest.Test(t, func(t *testing.T) {
			n, lossy, backwards := newIndexed(t), round%2 == 1, round%4 >= 2
			for range 30 {
				n.traffic(r)
				n.pass(time.Duration(r.IntN(3)*r.IntN(40)) * time.Second)
				switch r.IntN(9) {
				case 0:
					n.crash()
				case 1:
					step := time.Hour << r.IntN(14)
					if backwards {
						step -= time.Hour << r.IntN(14)
					}
					n.step.Add(int64(step))
				case 2:
					n.archive()
				case 3: // a full log
					n.mu.Lock() // the writer is idle, and takes this lock before it looks at the size again
					n.cfg.MaxBytes = 1
					n.mu.Unlock()
					n.pass(time.Second)
					if n.traffic(r); lossy && r.IntN(2) == 0 {
						n.crash()
					}
					n.compare(lossy, backwards)
					n.stop()
					n.start(true)
				case 4: // a rollback, and another upgrade
					n.stop()
					n.start(false)
					if n.traffic(r); lossy {
						n.archive()
					}
					n.stop()
					n.start(true)
				case 5, 6:
					if n.stop(); lossy {
						n.damage(r)
					}
					n.start(true)
				case 7:
					for range MaxLines / 2 {
						n.use("crowded", 1, fmt.Sprint("caller-", r.IntN(4*MaxLines)), Done, 0)
					}
				}
				n.compare(lossy, backwards)
				sometime := func() time.Time { return n.records[n.Durable()-r.Uint64N(200)].Time }
				n.compareSearch(Query{Limit: 20 + r.IntN(200), KeyID: []string{"", "payments"}[r.IntN(2)], Since: sometime()})
				n.compareSearch(Query{Limit: 1000, KeyID: "backups", Filter: Filter{Until: sometime()}})
			}
		})
	}
}

func TestASearchReadsOnlyTheSpansThatMayMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIndexed(t)
		for range 2 * spanRecords {
			n.use("payments", 1, "alice", Done, 0)
		}
		n.pass(time.Minute)
		last := n.use("backups", 1, "alice", Done, 0)
		n.stop()
		n.start(true)
		for _, q := range []Query{{Limit: 5, Since: last.Time}, {Limit: 5, KeyID: "backups"}} {
			if to, _ := n.index.seek(&q, 0); to != 2*spanRecords {
				t.Errorf("%+v begins at record %d", q, to)
			}
			n.compareSearch(q)
		}
		file, err := os.ReadFile(n.index.path())
		n.must(err)
		for _, name := range []string{"payments", "backups", "alice", "decrypt", "192.0.2"} {
			if bytes.Contains(file, []byte(name)) {
				t.Errorf("the file has %q in clear", name)
			}
		}
	})
}

func TestDamageUnderARunningNodeIsRepaired(t *testing.T) {
	loseEntry := func(n *indexed) {
		s := n.index.store
		n.must(s.db.Update(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte(storeFormat)).Delete(s.historyKey(Version{"payments", 1}))
		}))
	}
	for name, damage := range map[string]func(*indexed){
		"cut":                          func(n *indexed) { n.must(os.Truncate(n.index.path(), 0)) },
		"an entry lost":                loseEntry,
		"an entry lost, and a restart": func(n *indexed) { loseEntry(n); n.crash() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newIndexed(t)
				n.use("payments", 1, "alice", Done, 0)
				n.pass(2 * saveEvery)
				damage(n)
				n.compare(false, false)
			})
		})
	}
}

func TestTheSummaryKeepsItsCallersWhenTheLogIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIndexed(t)
		n.use("payments", 1, "alice", Done, 0)
		n.stop()
		n.must(os.Remove(n.file.Path))
		n.start(true)
		n.use("payments", 1, "robert", Done, 0)
		n.stop()
		n.start(true)
		if found := n.lookup("payments"); len(found.Lines) != 2 || !cmp.Equal(found.Gaps, []Gap{{Cause: GapTruncated, To: n.Now()}}) {
			t.Errorf("%+v", found)
		}
	})
}

func TestTheSummaryKnowsSinceWhenItHasCountedPublicOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIndexed(t)
		restart := func(withSummary bool) {
			n.pass(time.Hour)
			n.stop()
			n.start(withSummary)
		}
		restart(true)
		if since := n.lookup("payments").PublicSince; !since.IsZero() {
			t.Errorf("after a plain restart: only since %s", since)
		}
		restart(false)
		restart(true)
		upgraded := n.Now()
		n.lookup("payments")
		restart(true)
		if since := n.lookup("payments").PublicSince; !since.Equal(upgraded) {
			t.Errorf("since %s, but the node was upgraded at %s", since, upgraded)
		}
	})
}

func TestTheSummaryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIndexed(t)
		n.index.store.maxBytes = 40 << 10
		for i := range uint32(MaxLines + 5) {
			n.pass(time.Millisecond)
			n.use("payments", 1+i, "alice", Done, 0)
			n.use("crowded", 1, fmt.Sprint(i), Done, 0)
		}
		n.pass(2 * saveEvery)
		n.compare(true, false)
		found := n.lookup("crowded")
		if n.index.store.oversized() || len(found.Gaps) != 1 || found.Gaps[0].Cause != GapEvicted {
			t.Errorf("%d bytes, with the gaps %v", n.index.store.state.Bytes, found.Gaps)
		}
		if last := found.Lines[MaxLines]; !last.Source.Overflow() || last.All.Count != 5 {
			t.Errorf("the overflow is %+v", last)
		}
	})
	var periods []period
	for hour := range int64(3 * 365 * 24) {
		at := hour * int64(time.Hour)
		periods = coarsen(append(periods, period{First: at, Last: at, Count: 1}), time.Unix(0, at))
	}
	if len(periods) > 120 {
		t.Errorf("three years take %d periods", len(periods))
	}
}

// FuzzSummaryFile overwrites a part of a summary. It must then be refused as damaged, or be usable.
func FuzzSummaryFile(f *testing.F) {
	key, path, changes := datakey.New([datakey.Size]byte{}), filepath.Join(f.TempDir(), SummaryFile), histories{}
	for v := range uint32(100) {
		changes.addCell(cell{of: Version{"k", v}}, period{Count: 1})
	}
	work := func() error {
		s, _, err := openStore(path, key, 1<<20, true)
		if err != nil {
			return err
		}
		if err = s.stage(progress{}, changes, nil, 0); err == nil {
			err = s.merge(time.Time{})
		}
		return errors.Join(err, s.close())
	}
	written := work()
	whole, err := os.ReadFile(path)
	if err := errors.Join(written, err); err != nil {
		f.Fatal(err)
	}
	for page := range uint8(len(whole) / pageBytes) {
		f.Add(page, uint16(15), []byte{0x7f}) // a page of terabytes
		f.Add(page, uint16(24), []byte{page}) // a branch that leads to itself
		f.Add(page, uint16(10), []byte{0xff, 0xff})
	}
	f.Fuzz(func(t *testing.T, page uint8, offset uint16, data []byte) {
		file := bytes.Clone(whole)
		copy(file[(int(page)*pageBytes+int(offset))%len(file):], data)
		if err := errors.Join(os.Remove(path), os.WriteFile(path, file, 0o600)); err != nil {
			t.Fatal(err)
		}
		if err := work(); err != nil && !errors.Is(err, errDamaged) {
			t.Error(err)
		}
	})
}
