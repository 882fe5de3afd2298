package segment_test

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/vault/audit/segment"
)

const sector = 512

// chained is a sum whose last byte is always zero, as that of a real hash is by chance.
func chained(previous segment.Hash, r segment.Record) segment.Hash {
	hash := sha256.Sum256(slices.Concat(previous[:], r.Data))
	hash[30] |= 1
	hash[31] = 0
	return hash
}

// overhanging returns a file of two records. The second has 68 bytes, and ends so many bytes after the first sector.
func overhanging(by int) []byte {
	b := segment.Header(magic, 7)
	var previous segment.Hash
	for i, size := range []int{sector + by - len(b) - 2*segment.Overhead - 20, 20} {
		r := segment.Record{Number: 7 + uint64(i), Data: bytes.Repeat([]byte{'x'}, size)}
		r.Hash = chained(previous, r)
		previous = r.Hash
		b = segment.Append(b, r)
	}
	return b
}

func TestZerosEndAFileAtAnyByteOfARecord(t *testing.T) {
	for lost := 2; lost <= 68; lost++ {
		for _, zeros := range []int{lost, 10_000} {
			content := append(overhanging(lost)[:sector], make([]byte, zeros)...)
			f, err := segment.Open(file(t, content), magic, chained)
			if err != nil || f.Count != 1 || !f.Torn || f.Damage != nil {
				t.Fatalf("%d zeros in place of %d bytes: %+v, %v", zeros, lost, f, err)
			}
		}
	}
}

func TestWhichZerosAreATornEnd(t *testing.T) {
	zeros := make([]byte, 100)
	changed := overhanging(1)
	changed[sector-40] ^= 1
	for name, c := range map[string]struct {
		content       []byte
		records       uint64 // including those in which the owner will find a wrong hash
		torn, damaged bool
	}{
		"only zeros":                  {content: zeros, torn: true},
		"half a header":               {content: slices.Concat([]byte(magic[:5]), zeros), torn: true},
		"another header":              {content: slices.Concat([]byte("other"), zeros), damaged: true},
		"a hash that ends in zero":    {content: overhanging(1), records: 2},
		"zeros after such a hash":     {content: slices.Concat(overhanging(1), zeros), records: 2, torn: true},
		"a change before such a hash": {content: changed, records: 2},
		"zeros within a sector":       {content: append(overhanging(10)[:sector+8], 0, 0), records: 2},
		"data after the zeros":        {content: slices.Concat(overhanging(60)[:sector], zeros, []byte{1}), records: 1, damaged: true},
	} {
		f, err := segment.Open(file(t, c.content), magic, chained)
		if err != nil || f.Count != c.records || f.Torn != c.torn || (f.Damage != nil) != c.damaged {
			t.Errorf("%s: %+v, %v", name, f, err)
		}
	}
}
