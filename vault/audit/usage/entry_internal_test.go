package usage

import (
	"bytes"
	"testing"
	"time"
)

func example() Entry {
	return Entry{
		Kind: KindUse, Time: time.Unix(1_800_000_000, 5).UTC(), Index: 7, KeyID: "0190-key", Version: 3, Action: "key.sign", Principal: "spiffe://c1/user/bob",
		Credential: "0a1b", Factors: "certificate", Door: "grpc", Address: "192.0.2.1:7", RequestID: "r1", Bytes: 12, Outcome: Withheld, Of: 4,
	}
}

// encode is an entry's one form.
func encode(e Entry) []byte {
	switch e.Kind {
	case KindUse, KindDoor, KindRead:
		return appendUse(nil, &e)
	case KindAlert:
		return appendAlert(nil, &e)
	case KindStart:
		return appendStart(nil, &e)
	case KindSegment:
		return appendSegment(nil, e.Time, e.Boot, e.previous)
	case KindLost:
		return appendLost(nil, e.Time, e.Since)
	case KindStop, KindCrash:
		return appendHead(nil, e.Kind, e.Time.UnixNano())
	default:
		return appendGap(nil, e.Time, e.Missing)
	}
}

func TestEntriesComeBack(t *testing.T) {
	at := time.Unix(1_800_000_000, 5).UTC()
	for _, e := range []Entry{
		example(), {Kind: KindStart, Time: at, Node: "n1", Boot: "b", Cut: 9}, {Kind: KindSegment, Time: at, Boot: "b", previous: [32]byte{1, 2}},
		{Kind: KindAlert, Time: at, Action: "alert.raised", Reason: "what", Alert: Alert{Name: "n", Severity: "s", ID: "i", Why: "w", Next: "x"}},
		{Kind: KindGap, Time: at, Missing: 11}, {Kind: KindStop, Time: at}, {Kind: KindCrash, Time: at}, {Kind: KindLost, Time: at, Since: at.Add(-time.Hour)},
	} {
		data := encode(e)
		got, err := decodeEntry(data)
		if err != nil || got != e {
			t.Errorf("%+v came back as %+v, %v", e, got, err)
		}
		for n := range data {
			if _, err := decodeEntry(data[:n]); err == nil {
				t.Errorf("%d of %d bytes of a record of kind %d are accepted", n, len(data), e.Kind)
			}
		}
		if _, err := decodeEntry(append(data, 0)); err == nil {
			t.Errorf("a byte more is accepted, kind %d", e.Kind)
		}
	}
	for _, data := range [][]byte{nil, {0}, append([]byte{200}, encode(Entry{})[1:]...), appendUse(nil, &Entry{Outcome: 5})} {
		if _, err := decodeEntry(data); err == nil {
			t.Errorf("%x is accepted", data)
		}
	}
}

// TestNoEntryIsLargerThanItsRoom: whatever texts it is given.
func TestNoEntryIsLargerThanItsRoom(t *testing.T) {
	long := string(bytes.Repeat([]byte("x"), 1<<16))
	e := Entry{Kind: KindUse, Outcome: Done, KeyID: long, Action: long, Principal: long, Credential: long, Factors: long, Door: long, Address: long, RequestID: long, Reason: long}
	if n := len(appendUse(nil, &e)) + 2; n > maxEntry {
		t.Errorf("%d bytes", n)
	}
}

// FuzzDecodeEntry: what is accepted has exactly this form.
func FuzzDecodeEntry(f *testing.F) {
	for _, e := range []Entry{
		example(),
		{Kind: KindUse, Outcome: Done, Count: 100, Since: time.Unix(1, 0)},
		{Kind: KindStart, Node: "n1", Boot: "b"},
		{Kind: KindSegment, Boot: "b"},
		{Kind: KindAlert, Reason: "what"},
		{Kind: KindGap, Missing: 1},
		{Kind: KindStop},
		{Kind: KindLost, Since: time.Unix(1, 0)},
	} {
		f.Add(encode(e))
		// Several kinds share a layout, so each layout is also a seed under every other kind that accepts it.
		for kind := range 256 {
			data := append([]byte{byte(kind)}, encode(e)[1:]...)
			if got, err := decodeEntry(data); err == nil && got.Kind != e.Kind {
				f.Add(data)
			}
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := decodeEntry(data)
		if err == nil && !bytes.Equal(encode(e), data) {
			t.Errorf("%x is read as %+v", data, e)
		}
	})
}
