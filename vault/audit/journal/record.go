package journal

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// magic is how a segment of the journal begins.
const magic = "conclave journal 2\n"

// Magic is the start of a segment, for callers that check its format before they open the journal.
const Magic = magic

// A record's data on the disk is: i64 stamp ‖ the leaf's bytes, sealed. The seal covers the stamp and the leaf's number. The hash beside it is the SHA-256 of those
// bytes on the disk: it shows damage without the key, and confirms no guess.
const stampSize = 8

// MaxRecord bounds one record.
const MaxRecord = 64 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Damage is the first leaf that a journal cannot give back as it was written; its number is the leaf.
type Damage = segment.Damage

// Record is one leaf as the disk holds it, with its RFC 6962 hash. One that is damaged has no Data, and does not verify.
type Record struct {
	Leaf uint64
	Data []byte
	Hash tlog.Hash

	// KeyIncomplete says that Data is missing because of datakey.ErrIncomplete, and not because of damage.
	KeyIncomplete bool
}

// Verifies reports whether the bytes are those that were stored.
func (r Record) Verifies() bool { return tlog.RecordHash(r.Data) == r.Hash }

// StampBy tells the journal the time of a record; before the first append. The last record of each write has it in clear, for Survey.
func (j *Journal) StampBy(stamp func(data []byte) int64) { j.stamp = stamp }

func place(leaf uint64, stamp []byte) []byte {
	return append(binary.BigEndian.AppendUint64([]byte(magic), leaf), stamp...)
}

// appendRecord seals and frames a leaf.
func (j *Journal) appendRecord(b []byte, leaf uint64, data []byte, last bool) []byte {
	stored := make([]byte, stampSize, stampSize+len(data)+datakey.Overhead)
	if last && j.stamp != nil {
		binary.BigEndian.PutUint64(stored, uint64(j.stamp(data)))
	}
	stored = j.key.Seal(stored, data, place(leaf, stored))
	return segment.Append(b, segment.Record{Number: leaf, Data: stored, Hash: sha256.Sum256(stored)})
}

// storedSum is the journal's segment.Sum.
func storedSum(_ segment.Hash, r segment.Record) segment.Hash { return sha256.Sum256(r.Data) }

// intact needs no key.
func intact(r segment.Record) bool {
	return len(r.Data) >= stampSize && sha256.Sum256(r.Data) == r.Hash
}

// open is total.
func (j *Journal) open(r segment.Record) Record {
	if !intact(r) {
		return Record{Leaf: r.Number}
	}
	data, err := j.key.Open([]byte{}, r.Data[stampSize:], place(r.Number, r.Data[:stampSize]))
	if err != nil {
		return Record{Leaf: r.Number, KeyIncomplete: errors.Is(err, datakey.ErrIncomplete)}
	}
	return Record{Leaf: r.Number, Data: data, Hash: tlog.RecordHash(data)}
}

// readRecords is segment.File's Read, in this package's words.
func (j *Journal) readRecords(s *segment.File, from uint64, limit, maxBytes int) ([]Record, error) {
	recs, err := s.Read(from, limit, maxBytes)
	out := make([]Record, len(recs))
	for i, r := range recs {
		out[i] = j.open(r)
	}
	return out, err
}

func changed(leaf uint64) *Damage {
	return &Damage{Number: leaf, Reason: "the record does not match the hash stored beside it"}
}

// stored yields the intact records of a journal as they lie on the disk, from its floor on. An error comes last, and is a *Damage where a record is.
func stored(dir string, floor Floor) iter.Seq2[segment.Record, error] {
	return func(yield func(segment.Record, error) bool) {
		j, err := scan(dir, nil, floor)
		for leaf := floor.Leaf; err == nil; {
			var s *segment.File
			if s, err = j.locate(leaf); s == nil {
				break
			}
			var page []segment.Record
			page, err = s.Read(leaf, 4096, 1<<20)
			for _, r := range page {
				if !intact(r) {
					err = changed(leaf)
					break
				}
				if leaf++; !yield(r, nil) {
					return
				}
			}
		}
		if err != nil {
			yield(segment.Record{}, err)
		}
	}
}

// Remains yields what is whole of the journal of a node that runs no more, from its floor on (FloorIn). An error comes last, and is a *Damage where a record is. Nothing is written: the disk
// may be evidence, or let nobody write.
func Remains(dir string, key *datakey.Key) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		j := &Journal{key: key}
		floor, err := FloorIn(dir, key)
		if err != nil {
			yield(nil, err)
			return
		}
		for r, err := range stored(dir, floor) {
			opened := j.open(r)
			if opened.KeyIncomplete {
				err = fmt.Errorf("leaf %d: %w", r.Number, datakey.ErrIncomplete)
			} else if err == nil && opened.Data == nil {
				err = fmt.Errorf("leaf %d is intact, and %w", r.Number, ErrKey)
			}
			if !yield(opened.Data, err) || err != nil {
				return
			}
		}
	}
}

// Outline is what Survey sees of a journal without its key. Nothing vouches for it until Remains has opened the records.
type Outline struct {
	First  uint64   // the floor
	Leaves uint64   // up to the last one that is whole, those below the floor included
	Stamp  int64    // the latest among them, see StampBy
	Sum    [32]byte // over all of them
	Damage error    // what ends them; nil: the journal's end
}

// Survey is Remains without the key.
func Survey(dir string) (o Outline) {
	floor, err := FloorIn(dir, nil)
	if err != nil {
		return Outline{Damage: err}
	}
	o.First, o.Leaves = floor.Leaf, floor.Leaf
	all := sha256.New()
	for r, err := range stored(dir, floor) {
		if o.Damage = err; err == nil {
			o.Leaves, o.Stamp = o.Leaves+1, max(o.Stamp, int64(binary.BigEndian.Uint64(r.Data)))
			_, _ = all.Write(r.Hash[:]) // a hash does not fail
		}
	}
	all.Sum(o.Sum[:0])
	return o
}
