package legacy_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

const (
	usageFolder  = "n3/data/usage"
	usageSegment = usageFolder + "/00000000000000000000.seg"
)

func TestNoByteOfAnOldUsageLogCanChange(t *testing.T) {
	h := newHistory(t)
	intact, layout := h.file(usageSegment), legacy.UsageLayout(h.path(usageFolder))
	if s, err := layout.Walk(h.path(usageFolder), nil); err != nil || s.Uses == 0 {
		t.Fatalf("the intact log: %+v, %v", s, err)
	}
	for at := 0; at < len(intact); at += 29 {
		changed := slices.Clone(intact)
		changed[at] ^= 1
		h.put(usageSegment, changed)
		if _, err := layout.Walk(h.path(usageFolder), nil); !errors.As(err, new(*usage.Damage)) {
			t.Errorf("byte %d changed: %v", at, err)
		}
	}
}

func FuzzUsageEntryHasOneLength(f *testing.F) {
	h := newHistory(f)
	layout := legacy.UsageLayout(h.path(usageFolder))
	asStored := func(_ segment.Hash, r segment.Record) segment.Hash { return r.Hash }
	file, err := segment.Open(h.path(usageSegment), layout.Magic, asStored)
	h.ok(err)
	records, err := file.Read(0, 4, 1<<20)
	h.ok(err)
	for _, r := range records {
		f.Add(r.Data)
	}
	f.Add(append([]byte{byte(usage.KindGap)}, make([]byte, 16)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, _, err := layout.Decode(data); err != nil {
			return
		}
		for _, other := range [][]byte{data[:len(data)-1], append(slices.Clone(data), 0)} {
			if _, _, err := layout.Decode(other); err == nil {
				t.Errorf("both %x and %x are entries", data, other)
			}
		}
	})
}
