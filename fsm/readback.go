package fsm

import (
	"fmt"
	"io"
)

// WriteLoadableSnapshot writes a snapshot as WriteSnapshot does, and verifies it while writing. It fails with ErrDamaged if a restore would
// refuse the written bytes. The caller must then discard those bytes.
func (s *State) WriteLoadableSnapshot(w io.Writer) error {
	r := s.newReadBack()
	if err := s.writeSnapshot(w, r.decode); err != nil {
		return err
	}
	return r.finish()
}

// WriteCheckedSnapshot is WriteLoadableSnapshot for a backup, whose manifest states the Digest. It also fails if the written bytes have
// another one. Raft's snapshots do without that, because Digest remembers a hash for every key.
func (s *State) WriteCheckedSnapshot(w io.Writer) error {
	r, digest := s.newReadBack(), newDigester()
	err := s.writeSnapshot(w, func(framed []byte) {
		digest.add(framed)
		r.decode(framed)
	})
	if err != nil {
		return err
	}
	return r.finishWithDigest(&digest)
}

// readBack verifies a snapshot while it is being written, by passing each record to the code that restores snapshots. Some kinds of record
// can number in the millions. readBack does not keep those records, because that would double the node's memory. It does not decode keys
// and tombstones at all, because their checksums already show whether they are intact.
type readBack struct {
	source *State
	into   *restoration
}

func (s *State) newReadBack() *readBack {
	into := newRestoration()
	into.checksOnly = true
	// Keys are not restored, but other records refer to them, so the restored state borrows the source's tables of keys. Sharing these
	// tables is safe, because they are only read.
	into.state.keys, into.state.byName, into.state.names, into.state.tombstones = s.keys, s.byName, s.names, s.tombstones
	return &readBack{source: s, into: into}
}

// decode takes the records in the order of a snapshot.
func (r *readBack) decode(framed []byte) {
	number, record := framed[frameSize], framed[frameSize+1:]
	if number == keyKind || number == tombstoneKind {
		return
	}
	// Stop decoding once damage is known. This record may refer to a damaged tombstone, and reading that tombstone would panic.
	if r.source.Damage() != nil {
		return
	}
	if err := r.into.restore(number, record, number == headerKind); err != nil {
		r.noteRefusal(fmt.Sprintf("a record of kind %d", number), err)
	}
}

func (r *readBack) finish() error {
	if err := r.source.Damage(); err != nil {
		return err
	}
	for _, k := range kinds {
		// Records that are out of order count as damage, because a restore would sort them and then compute a different digest.
		if k.inOrder != nil && !k.inOrder(r.source) {
			r.source.noteDamage(fmt.Sprintf("the records of kind %d are out of order", k.number))
		}
	}
	if _, err := r.into.finish(); err != nil {
		r.noteRefusal("the records", err)
	}
	return r.source.Damage()
}

// finishWithDigest also compares the digest of the encoded records with the state's.
func (r *readBack) finishWithDigest(encoded *digester) error {
	if err := r.finish(); err != nil {
		return err
	}
	r.source.checkDigest(encoded)
	return r.source.Damage()
}

// notKeptByReadBack makes a readBack decode the records of a large kind without keeping them. No other record may refer to that kind,
// and a restore must check nothing but its form and its order.
func notKeptByReadBack[V any](k kind) kind {
	restore, decodeOnly := k.read, reading(nil, func(*restoration, *V) error { return nil })
	k.read = func(s *restoration, record []byte) error {
		if s.checksOnly {
			return decodeOnly(s, record)
		}
		return restore(s, record)
	}
	return k
}

func (r *readBack) noteRefusal(what string, err error) {
	r.source.noteDamage(fmt.Sprintf("a restore would refuse %s: %v", what, err))
}

// checkDigest marks the state as damaged if the digest of the records that were just encoded differs from State.Digest. State.Digest may
// have been computed long before, so the comparison finds records that have changed in memory since then.
func (s *State) checkDigest(encoded *digester) {
	if encoded.sum() != s.Digest() {
		s.noteDamage("the records no longer have the digest that they had")
	}
}
