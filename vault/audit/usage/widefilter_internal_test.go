package usage

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"go.etcd.io/bbolt"

	"github.com/conclave-vault/conclave/internal/datakey"
)

// crowd records one use each of that many other keys.
func (n *indexed) crowd(keys int) {
	for i := range keys {
		n.use(fmt.Sprint("tenant-", i), 1, "alice", Done, 0)
	}
}

// examined returns how many records a search looks at.
func (n *indexed) examined(q Query) (records int) {
	q.View = func(e Entry) (Entry, bool) {
		records++
		return e, true
	}
	for {
		p, err := n.Read(q)
		n.must(err)
		if p.Done {
			return records
		}
		q.From = p.Next
	}
}

func TestASearchAmongManyKeysReadsOneSpan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIndexed(t)
		n.crowd(2 * spanRecords)
		n.use("quiet", 1, "alice", Done, 0)
		n.crowd(3 * spanRecords)
		n.must(n.drain(t.Context()))
		for _, when := range []string{"at first", "after a restart"} {
			synctest.Wait()
			q := Query{Limit: 5, KeyID: "quiet"}
			if got := n.examined(q); got >= 2*spanRecords {
				t.Errorf("%s, the search read %d records", when, got)
			}
			n.compareSearch(q)
			n.stop()
			n.start(true)
		}
	})
}

// The summary's histories lack most of these records, so their times could not guide a search.
func TestASearchAmongManyKeysFindsEveryKindOfRecord(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		n := newIndexed(t)
		for _, e := range []Entry{
			{KeyID: "id", Key: "name", Outcome: Done},
			{KeyID: "id", Key: "name", Outcome: Withheld},
			{KeyID: "id", Outcome: Refused},
			{Kind: KindDoor, KeyID: "name", Outcome: Refused},
			{Kind: KindRead, KeyID: "name", Outcome: Done},
			{Count: 7, Outcome: Done}, // of unknown keys
		} {
			n.crowd(2 * spanRecords)
			n.pass(2 * saveEvery) // the span is saved before it has the record
			n.step.Add(int64(-3 * saveEvery))
			e.Time = n.Now()
			e.Action = "key.decrypt"
			_, err := n.Append(t.Context(), &e)
			n.must(err)
			n.must(n.drain(t.Context()))
		}
		for range 2 {
			n.compareSearch(Query{Limit: 2, KeyID: "id", KeyName: "name", Filter: Filter{Actions: []string{"key."}}})
			n.compareSearch(Query{Limit: 2, KeyID: "tenant-77", Since: n.Now()})
			n.crash()
		}
	})
}

// storedSpans saves each list of spans in turn, and returns the spans and the number of filters in the file.
func storedSpans(t *testing.T, oldest uint64, saves ...[]span) (spans []span, filters int) {
	t.Helper()
	must := (&indexed{t: t}).must
	path := filepath.Join(t.TempDir(), SummaryFile)
	s, _, err := openStore(path, datakey.New([datakey.Size]byte{}), 1<<20, true)
	must(err)
	defer func() { must(s.close()) }()
	for _, saved := range saves {
		must(s.stage(progress{Head: Head{Next: saved[len(saved)-1].End}}, nil, saved, oldest))
	}
	must(s.view(func(tx *bbolt.Tx) (err error) {
		cursor := tx.Bucket([]byte(storeFormat)).Cursor()
		for k, _ := cursor.Seek([]byte{filterPrefix}); k[0] == filterPrefix; k, _ = cursor.Next() {
			filters++
		}
		spans, err = s.load(tx)
		return err
	}))
	return spans, filters
}

// withKeys adds one record each of that many keys.
func withKeys(spans []span, first, keys uint64) []span {
	for i := range keys {
		spans = withRecord(spans, &Entry{Kind: KindUse, Sequence: first + i, KeyID: fmt.Sprint("tenant-", i)})
	}
	return spans
}

func TestAFilterThatAnOlderReleaseLeftBehindIsIgnored(t *testing.T) {
	for name, change := range map[string]func(*span){
		"extended": func(s *span) { s.End++ },
		"replaced": func(s *span) { s.Boot = "another" },
	} {
		later := withKeys(nil, 0, 100)
		later[0].wide = nil
		change(&later[0])
		spans, filters := storedSpans(t, 0, withKeys(nil, 0, 100), later)
		if filters != 1 || spans[0].wide != nil {
			t.Errorf("%s: %d filters are stored; the span has one: %t", name, filters, spans[0].wide != nil)
		}
	}
}

func TestWideFiltersAreBounded(t *testing.T) {
	var spans []span
	for i := range uint64(wideFilterSpans + 2) {
		spans = withKeys(spans, i*spanRecords, 60)
	}
	if first := slices.IndexFunc(spans, func(s span) bool { return s.wide != nil }); first != 2 {
		t.Errorf("the first span with a filter is number %d", first)
	}
	if few := withKeys(withKeys(nil, 0, 10), spanRecords, 10); few[0].wide != nil {
		t.Error("a span of ten keys has kept its filter")
	}
	for name, c := range map[string]struct {
		oldest, next uint64
		want         int
	}{
		"recent":   {0, spanRecords, 1},
		"archived": {spanRecords, spanRecords, 0},
		"old":      {0, (wideFilterSpans + 1) * spanRecords, 0},
	} {
		if _, got := storedSpans(t, c.oldest, withKeys(nil, 0, 100), withKeys(nil, c.next, 1)); got != c.want {
			t.Errorf("%s: %d filters are stored, want %d", name, got, c.want)
		}
	}
}

func TestTheBitsOfStoredFiltersNeverChange(t *testing.T) {
	want := [...]uint64{11595, 38125, 22155, 44823, 41804, 9370, 19623, 44675}
	if got := wideBits(keyHash("payments")); got != want {
		t.Errorf("got %v, want %v: searches would miss records", got, want)
	}
}
