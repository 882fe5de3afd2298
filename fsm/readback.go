package fsm

import (
	"fmt"
	"io"
)

// WriteCheckedSnapshot is WriteSnapshot for a backup, which nobody reads until it is needed. It also fails, with ErrDamaged, unless
// a restore would accept the bytes that it wrote, and get this state's Digest from them. The caller must then discard those bytes.
func (s *State) WriteCheckedSnapshot(w io.Writer) error {
	r := s.newReadBack()
	if err := s.writeSnapshot(w, r.read); err != nil {
		return err
	}
	return r.finish()
}

// readBack passes the records that are being written to the code that restores a snapshot. It does not keep
// records of the kinds that may number millions, because that would double the node's memory. It does not decode
// keys and tombstones either: their checksums already show whether they are intact.
type readBack struct {
	source *State
	digest digester
	into   *restoration
}

func (s *State) newReadBack() *readBack {
	into := newRestoration()
	into.checksOnly = true
	// Other records refer to keys. These tables are only read, because no key is restored.
	into.state.keys, into.state.byName, into.state.names, into.state.tombstones = s.keys, s.byName, s.names, s.tombstones
	return &readBack{source: s, digest: newDigester(), into: into}
}

// read adds a record to the digest and decodes it. Records must arrive in the order of a snapshot.
func (r *readBack) read(framed []byte) {
	r.digest.add(framed)
	r.decode(framed)
}

func (r *readBack) decode(framed []byte) {
	number, record := framed[frameSize], framed[frameSize+1:]
	if number == keyKind || number == tombstoneKind {
		return
	}
	if r.source.Damage() != nil { // the record may refer to a damaged tombstone, and reading that would panic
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
		if k.inOrder != nil && !k.inOrder(r.source) { // a restore would sort the records, and get another digest
			r.source.noteDamage(fmt.Sprintf("the records of kind %d are out of order", k.number))
		}
	}
	if _, err := r.into.finish(); err != nil {
		r.noteRefusal("the records", err)
	}
	r.source.checkDigest(&r.digest)
	return r.source.Damage()
}

func (r *readBack) noteRefusal(what string, err error) {
	r.source.noteDamage(fmt.Sprintf("a restore would refuse %s: %v", what, err))
}

// checkDigest compares the records that were just encoded with Digest, which may have been computed long before.
func (s *State) checkDigest(encoded *digester) {
	if encoded.sum() != s.Digest() {
		s.noteDamage("the records no longer have the digest that they had")
	}
}
