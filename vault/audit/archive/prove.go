package archive

import (
	"cmp"
	"fmt"
	"io"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

// First is the leaf of the first event.
func (e *Events) First() uint64 { return e.log.Floor().Leaf }

// Export writes the events up to the newest checkpoint, as a node exports its log.
func (e *Events) Export(w io.Writer) error {
	head, err := e.head()
	if err != nil {
		return err
	}
	return e.export(w, head)
}

// Prove writes a proof of a key's events, with paths to the newest checkpoint. It has no count, because no node is there to sign one.
//
// It reads the log twice: for the events, and for the hashes on their paths. So memory grows with the proof, and not with the log.
func (e *Events) Prove(w io.Writer, key string) error {
	head, err := e.head()
	if err != nil {
		return err
	}
	var leaves []uint64
	var records [][]byte
	err = e.Each(e.First(), func(leaf uint64, data []byte) bool {
		if event, err := fsm.DecodeEvent(data); err == nil && event.Subject == fsm.ProvenSubject(key) && leaf < head.Size {
			leaves, records = append(leaves, leaf), append(records, data)
		}
		return true
	})
	if err == nil && len(leaves) == 0 {
		err = fmt.Errorf("%s has no event of key %q between leaf %d and its checkpoint at %d", e.dir, key, e.First(), head.Size)
	}
	if err != nil {
		return err
	}
	paths, err := proof.Paths(leaves, head.Size, e.floor(), func(add func(tlog.Hash)) error {
		return e.Each(e.First(), func(_ uint64, data []byte) bool { add(tlog.RecordHash(data)); return true })
	})
	if err != nil {
		return err
	}
	p, err := proof.NewProver(w, key, head.Note, "", head.Certificates, e.First())
	for i, leaf := range leaves {
		err = cmp.Or(err, p.Add(leaf, records[i], paths[i]))
	}
	return err
}

func (e *Events) floor() proof.Floor {
	f := e.log.Floor()
	return proof.FloorOf(f.Leaf, f.Frontier)
}
