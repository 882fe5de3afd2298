package usage_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func partOf(t *testing.T, paths ...string) usage.Part {
	t.Helper()
	dir := t.TempDir()
	for _, p := range paths {
		b, err := os.ReadFile(p)
		noError(t, errors.Join(err, os.WriteFile(filepath.Join(dir, filepath.Base(p)), b, 0o600)))
	}
	s, err := usage.Walk(dir, nil, nil)
	noError(t, err)
	return usage.Part{Dir: dir, Summary: s}
}

// TestAnchorsFindALostEnd: in the node's folder, and in an archive with what follows it.
func TestAnchorsFindALostEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		write := func(dir string, n int) (heads []usage.Head, files []string) {
			cfg := config(dir)
			cfg.SegmentBytes = 1
			l := open(t, cfg)
			synctest.Wait()
			for i := range n {
				l.settle(i)
				h, _ := l.Head()
				heads = append(heads, h)
			}
			l.stop()
			files, err := segment.List(dir)
			noError(t, err)
			return heads, files
		}
		heads, files := write(t.TempDir(), 4) // a file for the start, for each use, and for the stop
		_, forged := write(partOf(t, files[:3]...).Dir, 4)
		for name, c := range map[string]struct {
			parts [][]string
			want  string // matched, earlier, cut, rewritten
		}{
			"whole":                   {[][]string{files}, "4 0 [] []"},
			"cut":                     {[][]string{files[:3]}, "2 0 [2 3] []"},
			"nothing":                 {[][]string{nil}, "0 0 [0 1 2 3] []"},
			"cut, and written on":     {[][]string{forged}, "2 0 [] [2 3]"},
			"its front is archived":   {[][]string{files[3:]}, "2 2 [] []"}, // the link in its first file is no proof
			"archive and node":        {[][]string{files[:3], files[3:]}, "4 0 [] []"},
			"they overlap":            {[][]string{files[:3], files[1:]}, "4 0 [] []"},
			"the archive is cut":      {[][]string{files[:2], files[3:]}, "damage"},
			"the archive was changed": {[][]string{forged[:4], files[1:]}, "damage"},
		} {
			var parts []usage.Part
			for _, p := range c.parts {
				parts = append(parts, partOf(t, p...))
			}
			found, err := usage.Compare(heads, parts...)
			got := fmt.Sprint(found.Matched, found.Earlier, found.Cut, found.Rewritten)
			if _, is := errors.AsType[*usage.Damage](err); is {
				got = "damage"
			}
			if got != c.want {
				t.Errorf("%s: %s, %v; want %s", name, got, err, c.want)
			}
		}
		for want, kept := range map[string][]string{"[false false false false]": files[4:], "[false false true true]": forged, "[false true true true]": files[:2]} {
			l := open(t, config(partOf(t, kept...).Dir))
			synctest.Wait()
			var got []bool
			for _, h := range heads {
				lacks, err := l.Lacks(h)
				noError(t, err)
				got = append(got, lacks)
			}
			if l.stop(); fmt.Sprint(got) != want {
				t.Errorf("it lacks %v, want %s", got, want)
			}
		}
	})
}

func read(who, what string) usage.Entry {
	return usage.Entry{Principal: "spiffe://c1/auditor/" + who, Action: "log.list", Reason: what, Address: "10.0.0.1:1"}
}

func (r *running) list(q usage.Query) []usage.Entry {
	r.t.Helper()
	time.Sleep(2 * usage.FlushEvery) // of the bubble
	q.Limit = 10_000
	p, err := r.Read(q)
	if err != nil || !p.Done {
		r.t.Fatal(p.Done, err)
	}
	return p.Entries
}

// TestWhatAsksForAnAnchor: a head is durable, and neither strangers nor a program that polls ask for another.
func TestWhatAsksForAnAnchor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, config(t.TempDir()))
		defer l.stop()
		synctest.Wait()
		before, _ := l.Head()
		noError(t, l.RecordRead(t.Context(), "", read("eve", "Watch")))
		if now, quiet := l.Head(); now != before || quiet != before.Next+1 {
			t.Errorf("with a record in memory: %d, quiet from %d; before %d", now.Next, quiet, before.Next)
		}
		for range 20 {
			time.Sleep(90 * time.Second)
			noError(t, l.RecordRead(t.Context(), "", read("eve", "Watch")))
			l.RefuseConnection("api", nil, "handshake", errors.New("no TLS"))
			l.RefuseConnection("cluster", nil, "unknown", io.EOF)
		}
		time.Sleep(2 * time.Minute)
		if now, quiet := l.Head(); now.Next != before.Next+41 || quiet != before.Next+1 {
			t.Errorf("%d, quiet from %d; before %d", now.Next, quiet, before.Next)
		}
		time.Sleep(15 * time.Minute)
		noError(t, l.RecordRead(t.Context(), "", read("eve", "Watch")))
		if now, quiet := l.Head(); quiet != now.Next+1 {
			t.Error("a read after a long pause asks for no anchor")
		}
	})
}

// TestNoReadHidesInAFlood: every read that is let through is in a record or in its count, and the records are bounded.
func TestNoReadHidesInAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, config(t.TempDir()))
		defer l.stop()
		const seconds = 130
		passed := map[string]uint64{}
		for range seconds {
			for i := range 1500 {
				what := fmt.Sprint("key=", i)
				if err := l.RecordRead(t.Context(), "", read("mallory", what)); err == nil {
					passed[what]++
				} else if !errors.Is(err, usage.ErrReads) {
					t.Fatal(err)
				}
			}
			noError(t, l.RecordRead(t.Context(), "", read("eve", "hers")))
			passed["hers"]++
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		all := l.list(usage.Query{Filter: usage.Filter{Reads: true}})
		if len(all) < 1000 || len(all) > 1000+seconds+4 {
			t.Errorf("%d records", len(all))
		}
		for _, e := range all {
			passed[e.Reason] -= 1 + e.Missing
		}
		for what, n := range passed {
			if n != 0 {
				t.Errorf("%d reads of %s are not accounted for", int64(n), what)
			}
		}
	})
}

// TestManyNamesOfOneAuthorityShareABound, and keep nobody else from reading.
func TestManyNamesOfOneAuthorityShareABound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, config(t.TempDir()))
		defer l.stop()
		passed := 0
		for i := range 21_000 {
			if err := l.RecordRead(t.Context(), "mesh", read(fmt.Sprint("pod", i), "Prove")); err == nil {
				passed++
			} else if !errors.Is(err, usage.ErrReads) {
				t.Fatal(err)
			}
		}
		if passed != 20_000 {
			t.Errorf("%d reads were let through", passed)
		}
		noError(t, errors.Join(l.RecordRead(t.Context(), "", read("eve", "hers")), l.RecordRead(t.Context(), "another", read("ann", "hers"))))
	})
}

// TestAFullLogCountsEveryRead, and every refusal. It refuses no reader for records that were never made.
func TestAFullLogCountsEveryRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config(t.TempDir())
		cfg.MaxBytes, cfg.SegmentBytes = usage.MinMaxBytes, 1
		l := open(t, cfg)
		for i := range 3 {
			l.settle(i)
		}
		l.stop()
		ballast := segments(t, cfg.Dir)[0]
		noError(t, os.Truncate(ballast, usage.MinMaxBytes-usage.MinMaxBytes/8-4<<20-100<<10)) // 100 KiB are left
		l = open(t, cfg)
		for range 1 + 20 {
			noError(t, l.RecordRead(t.Context(), "", read("eve", "polled")))
		}
		for range 100 + 30 {
			l.Refuse(usage.Entry{Time: time.Now(), Principal: "mallory"})
		}
		l.append(0, 1000)
		time.Sleep(2 * usage.FlushEvery)
		for range 1500 {
			noError(t, l.RecordRead(t.Context(), "", read("eve", "a long list")))
		}
		l.stop()
		noError(t, os.Remove(ballast))
		if _, s := uses(t, cfg.Dir); s.Missing != 20+30+1500 {
			t.Errorf("%d are said to be missing", s.Missing)
		}
	})
}

func TestFilters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, config(t.TempDir()))
		defer l.stop()
		l.append(0, 3)
		l.RefuseAtDoor(usage.Requests, "jimbob", usage.Entry{Action: "key.suspend", KeyID: "pay", Principal: "spiffe://c1/user/jimbob", RequestID: "door", Reason: "\xff"})
		noError(t, l.RecordRead(t.Context(), "", usage.Entry{Action: "log.prove", KeyID: "pay", Principal: "spiffe://c1/user/bob", RequestID: "read"}))
		time.Sleep(2 * usage.FlushEvery)
		for _, c := range []struct {
			q    usage.Query
			want []string
		}{
			{usage.Query{}, []string{"r0", "r1", "r2", "door"}},
			{usage.Query{KeyID: "key-1", KeyName: "pay"}, []string{"r1", "door"}},
			{usage.Query{Filter: usage.Filter{Principal: "bob"}}, []string{"r0", "r1", "r2"}},
			{usage.Query{Filter: usage.Filter{Outcomes: []usage.Outcome{usage.Refused}}}, []string{"door"}},
			{usage.Query{Filter: usage.Filter{Actions: []string{"key.suspend", "log."}}}, []string{"door", "read"}},
			{usage.Query{Filter: usage.Filter{Reads: true}}, []string{"read"}},
			{usage.Query{Since: use(1).Time, Filter: usage.Filter{Until: use(2).Time}}, []string{"r1"}},
			{usage.Query{End: 4}, []string{"r0", "r1"}},
		} {
			var got []string
			for _, e := range l.list(c.q) {
				if got = append(got, e.RequestID); e.Reason == "\xff" {
					t.Error("a page has a text that cannot be sent")
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%+v: %q, want %q", c.q, got, c.want)
			}
		}
	})
}
