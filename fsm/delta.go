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

// A delta holds the difference between an earlier state and a later state. It lists the later state's records in the same format as a
// snapshot, with one exception: consecutive records that the earlier state also has are replaced by a single reference, called a run. The
// format does not depend on the kinds of record, so it also covers kinds that are added later. runKind is the record kind that marks a run.
const runKind = 255

// run stands for Count consecutive records that are unchanged from the earlier state. From is the position of the first of them in the
// earlier state's snapshot. The runs in a delta are in ascending order and do not overlap.
type run struct {
	From  uint64 `cbor:"1,keyasint,omitempty"`
	Count uint64 `cbor:"2,keyasint,omitempty"`
}

// recordSum identifies a record by the first 16 bytes of its SHA-256. A collision would be detected, because the digest of the whole state
// is checked after a delta has been applied.
type recordSum [16]byte

// Baseline summarises an earlier state, so that WriteDelta can tell which records have changed since. It maps the hash of each record to
// the record's position in a snapshot. It holds no key material.
type Baseline struct{ positions map[recordSum]uint64 }

// Baseline returns a summary of this state, against which later deltas can be written. It also checks the records against the state's
// Digest. A mismatch is recorded as memory corruption (see Damage), after which WriteDelta refuses to write.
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

// visitSummedRecords calls visit with the hash of each record, in snapshot order, and adds each record to digest. visit can call framed to
// get the encoded record. A key's record is encoded only on such a call, because Digest already caches the hashes of keys.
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
		// Copy the hashes first, so that the digest's lock is not held while visit waits for a slow writer.
		sums := make([]recordSum, 0, s.keys.Len())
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

// WriteDelta writes the difference between this state and the earlier state that since describes. It checks the records for damage as
// WriteCheckedSnapshot does. Unchanged keys are neither written nor checked.
func (s *State) WriteDelta(w io.Writer, since *Baseline) error {
	if err := s.Damage(); err != nil {
		return err
	}
	out := bufio.NewWriter(w) // write errors can be ignored below, because Flush returns the first one
	var kept run
	var f frame
	endRun := func() {
		if kept.Count > 0 {
			_, _ = out.Write(f.of(runKind, kept))
		}
		kept = run{From: kept.From + kept.Count}
	}
	check, digest := s.newReadBack(), newDigester()
	s.visitSummedRecords(&digest, func(number byte, sum recordSum, framed func() []byte) {
		at, had := since.positions[sum]
		// Decode the records to check that a restore would accept them. Unchanged use records and ordinary requests are skipped, because
		// they were decoded when the full backup was checked. The other kinds, apart from keys, have few records. They are decoded even if
		// unchanged, because the changed records are validated against them.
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
	if err := check.finishWithDigest(&digest); err != nil {
		return err
	}
	endRun()
	_, _ = out.Write(make([]byte, 4)) // four zero bytes mark the end of the records
	return out.Flush()
}

// ApplyDelta returns the state that results from applying a delta to this state. Its errors wrap ErrSnapshot. A delta does not record which
// state it was based on, so the caller must check that the result has the expected digest.
func (s *State) ApplyDelta(r io.Reader) (*State, error) {
	next, stop := iter.Pull(func(yield func([]byte) bool) {
		_ = s.records(func(framed []byte) error { // the only possible error is the io.EOF that stops the iteration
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

// patch holds the progress of ApplyDelta while it builds the new state.
type patch struct {
	earlier  func() ([]byte, bool) // returns the next record of the earlier state
	position uint64                // the position of the earlier state's next record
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

// AddsIrreplaceableData reports whether the event stored data that, if lost, could be recovered only from a backup. That covers a new
// version of any key, and a wallet's descriptor. It also covers anything else added by a command that needs the master key, unless the
// command is merely a use of a key.
func (e Event) AddsIrreplaceableData() bool {
	d := e.Action.Deed()
	return e.From == "" && e.To == StatePreActive.String() || d.Has(NeedsMaster|Grows) && !d.Uses() || e.setsDescriptor()
}
