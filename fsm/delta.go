package fsm

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/conclave-vault/conclave/internal/release"
)

// A delta turns one state into a later state. It consists of the later state's records, framed as in a snapshot, except that each run
// of records which the earlier state also has is replaced by a reference. The format does not depend on the kinds of record, so it
// covers whatever is added to the state. runKind is the record kind of such a reference.
const runKind = 255

// run refers to records of the earlier state by their positions in its snapshot. Runs ascend and do not overlap.
type run struct {
	From  uint64 `cbor:"1,keyasint,omitempty"`
	Count uint64 `cbor:"2,keyasint,omitempty"`
}

// recordSum is the beginning of a record's SHA-256. A collision cannot go unnoticed: the digest is compared when a delta is applied.
type recordSum [16]byte

// Baseline is all that WriteDelta needs of the earlier state: the position of each record, by its hash. It holds no key material.
type Baseline struct{ positions map[recordSum]uint64 }

// Baseline returns the baseline of this state. If the records no longer match the state's Digest, it notes Damage, and no delta is
// written afterwards.
func (s *State) Baseline() *Baseline {
	b, at := &Baseline{positions: make(map[recordSum]uint64, s.keys.Len())}, uint64(0)
	digest := newDigester()
	s.visitSummedRecords(&digest, func(_ byte, sum recordSum, _ func() []byte) {
		b.positions[sum] = at
		at++
	})
	s.checkDigest(&digest)
	return b
}

// visitSummedRecords visits the records in the order of a snapshot, and adds them to a digest. It encodes a key only if visit calls
// framed, because Digest caches the hashes of keys.
func (s *State) visitSummedRecords(digest *digester, visit func(number byte, sum recordSum, framed func() []byte)) {
	var f frame
	visitEncoded := func(framed []byte) bool {
		digest.add(framed)
		sum := sha256.Sum256(framed)
		visit(framed[frameSize], recordSum(sum[:]), func() []byte { return framed })
		return true
	}
	visitEncoded(s.framedHeader(&f))
	for _, k := range kinds {
		if k.number != keyKind {
			s.recordsOf(k, &f, visitEncoded)
			continue
		}
		sums := make([]recordSum, 0, s.keys.Len()) // copied, so that a slow writer does not hold the digest's lock
		s.parts.each(s, func(part *[32]byte) {
			digest.addKeyHash(part)
			sums = append(sums, recordSum(part[:]))
		})
		var room Key
		for i, key := range s.keys.Values() {
			visit(keyKind, sums[i], func() []byte { return s.framedKey(key, &f, &room) })
		}
	}
}

// WriteDelta streams the difference between the baseline's state and this state. It makes the checks of WriteCheckedSnapshot, except
// on unchanged keys, which it does not write.
func (s *State) WriteDelta(w io.Writer, since *Baseline) error {
	if err := s.Damage(); err != nil {
		return err
	}
	out := bufio.NewWriter(w) // it keeps the first error for Flush
	var kept run
	var f frame
	endRun := func() {
		if kept.Count > 0 {
			_, _ = out.Write(f.of(runKind, kept))
		}
		kept = run{From: kept.From + kept.Count}
	}
	check := s.newReadBack()
	s.visitSummedRecords(&check.digest, func(number byte, sum recordSum, framed func() []byte) {
		at, had := since.positions[sum]
		// The backup's own check has decoded the unchanged records. Records of the small kinds are decoded again, because the changed
		// records are checked against them.
		checkedBefore := had && (number == useKind || number == ordinaryRequestKind)
		if number != keyKind && !checkedBefore {
			check.decode(framed())
		}
		switch {
		case had && at == kept.From+kept.Count:
			kept.Count++
		case had && at > kept.From+kept.Count:
			endRun()
			kept = run{From: at, Count: 1}
		default:
			endRun()
			_, _ = out.Write(framed())
		}
	})
	if err := check.finish(); err != nil {
		return err
	}
	endRun()
	_, _ = out.Write(make([]byte, 4)) // the end mark
	return out.Flush()
}

// ApplyDelta returns the state that results from applying a delta to this state. Its errors wrap ErrSnapshot. The delta does not say
// which state it was written against, so the caller must compare the digest of the result.
func (s *State) ApplyDelta(r io.Reader) (*State, error) {
	next, stop := iter.Pull(func(yield func([]byte) bool) {
		_ = s.records(func(framed []byte) error { // the only error is the one below
			if !yield(framed[frameSize:]) {
				return io.EOF
			}
			return nil
		})
	})
	defer stop()
	in, p := &summingReader{in: bufio.NewReader(r), sum: sha256.New()}, patch{earlier: next, into: newRestoration()}
	for n := 0; ; n++ {
		record, err := in.record()
		if err == nil && record == nil {
			return p.into.finish()
		}
		if err == nil {
			err = p.applyRecord(record)
		}
		if err != nil {
			return nil, release.Wrap(ErrSnapshot, fmt.Errorf("record %d of the changes: %w", n, err))
		}
	}
}

// patch is a delta that is being applied.
type patch struct {
	earlier  func() ([]byte, bool) // returns the next record of the earlier state
	position uint64                // of that record
	into     *restoration
	begun    bool
}

func (p *patch) applyRecord(record []byte) error {
	if record[0] != runKind {
		return p.restoreRecord(record)
	}
	var r run
	if unknown, err := decode(record[1:], &r); err != nil || unknown || r.From < p.position {
		return errors.New("it is a malformed reference")
	}
	for ; p.position < r.From || p.position-r.From < r.Count; p.position++ {
		old, there := p.earlier()
		if !there {
			return errors.New("it refers to a record that the earlier state lacks")
		}
		if p.position < r.From {
			continue
		}
		if err := p.restoreRecord(old); err != nil {
			return err
		}
	}
	return nil
}

func (p *patch) restoreRecord(record []byte) error {
	first := !p.begun
	p.begun = true
	return p.into.restore(record[0], record[1:], first)
}

// BringsMaterial reports whether the event stored something that only a backup can bring back: a new version of any key, a wallet's
// descriptor, or anything else that is added by a command which needs the master key and is not a use.
func (e Event) BringsMaterial() bool {
	d := e.Action.Deed()
	return e.From == "" && e.To == StatePreActive.String() || d.Has(NeedsMaster|Grows) && !d.Uses() || e.fixesDescriptor()
}
