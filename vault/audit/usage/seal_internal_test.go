package usage

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/datakey"
)

var sealingKey = datakey.New([datakey.Size]byte{1})

// TestEveryRecordIsSealed: names are hidden, and what is clear cannot be forged either.
func TestEveryRecordIsSealed(t *testing.T) {
	now := time.Now()
	for _, entry := range [][]byte{
		appendUse(nil, &Entry{Time: now, Key: "a name", Outcome: Done}), appendUse(nil, &Entry{Kind: KindDoor, Principal: "a name", Outcome: Refused}),
		appendAlert(nil, &Entry{Time: now, Reason: "a name"}),
		appendStart(nil, &Entry{Time: now, Node: "a name"}), appendGap(nil, now, 3), appendSegment(nil, now, "boot", [32]byte{}),
	} {
		data := new(sealer).seal(sealingKey, 7, entry)
		want, _ := decodeEntry(entry)
		if got, err := openEntry(sealingKey, 7, data); err != nil || got != want || bytes.Contains(data, []byte("a name")) {
			t.Errorf("kind %d: %+v, %v", want.Kind, got, err)
		}
		if got, err := openEntry(nil, 7, data); err != nil || got.Kind != want.Kind || got.Missing != want.Missing {
			t.Errorf("kind %d without the key: %+v, %v", want.Kind, got, err)
		}
		if _, err := openEntry(sealingKey, 8, data); !errors.Is(err, errKey) {
			t.Errorf("kind %d under another number: %v", want.Kind, err)
		}
		for i := range data {
			changed := bytes.Clone(data)
			changed[i] ^= 1
			if _, err := openEntry(sealingKey, 7, changed); err == nil {
				t.Errorf("kind %d: byte %d can be changed", want.Kind, i)
			}
		}
	}
}

func FuzzOpenEntry(f *testing.F) {
	f.Add(new(sealer).seal(sealingKey, 7, appendGap(nil, time.Unix(1, 0), 3)))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = openEntry(nil, 7, data)
		if e, err := openEntry(sealingKey, 7, data); err == nil && e.Missing != 3 {
			t.Errorf("it opens to %+v", e)
		}
	})
}
