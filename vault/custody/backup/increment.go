package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Base is what a node must remember about a backup in order to write increments to it. It holds no key material.
type Base struct {
	digest    [32]byte
	recipient []byte
	tree      fsm.Frontier
	records   *fsm.Baseline
}

// BaseOf returns the base for the backup of a state.
func BaseOf(s *fsm.State) *Base {
	master, _ := s.Master()
	return &Base{s.Digest(), master.Backup, *s.Frontier(), s.Baseline()}
}

// IsIncrement reports whether the file holds the changes since a backup. Its manifest describes the state after them.
func (m Manifest) IsIncrement() bool { return m.Base != [32]byte{} }

// WriteIncrement writes all that has changed since a backup: the records of the state that differ, and the events that came after it.
// The two files together are a backup of the later state.
func WriteIncrement(w io.Writer, s Source, base *Base) (Manifest, error) {
	if err := s.State.Damage(); err != nil {
		return Manifest{}, err
	}
	if master, _ := s.State.Master(); !bytes.Equal(master.Backup, base.recipient) {
		return Manifest{}, errors.New("the master key has changed since the last backup, so the next one must be a full backup")
	}
	tree, err := fsm.NewFrontier(base.tree.Size(), base.tree.Hashes()) // a copy, since it is appended to
	if err != nil {
		return Manifest{}, err
	}
	return s.write(w, Manifest{Since: tree.Size(), Base: base.digest}, map[string]func(io.Writer) error{
		changesName: func(w io.Writer) error { return s.State.WriteDelta(w, base.records) },
		logName:     func(w io.Writer) error { return s.writeLogAfter(w, tree) },
	})
}

// Continues returns an error unless m is the manifest of an increment to the given backup, by a node that the custodians know.
func (m Manifest) Continues(base Manifest) error {
	known := len(base.Rosters)
	switch {
	case m.Base != base.Digest || m.Cluster != base.Cluster || m.Since != base.Log.Size:
		return errors.New("it is the increment of another backup")
	case len(m.Rosters) < known || fsm.RosterHash(m.Rosters[known-1]) != fsm.RosterHash(base.Roster()):
		return errors.New("its custodians are not those of the backup")
	case !m.InRoster():
		return fmt.Errorf("node %s, which wrote it, is in no roster that the custodians have signed", m.Node)
	}
	return nil
}

// ContentWith is Content for the backup together with an increment that continues it.
func (f *File) ContentWith(increment *File, key *ceremony.BackupIdentity) (*Content, error) {
	base, err := f.Content(key)
	if err != nil {
		return nil, err
	}
	c, err := increment.Content(key)
	if err == nil {
		c.base = base
	}
	return c, err
}

// changedState applies an increment to the state of its base.
func (c *Content) changedState() (*fsm.State, error) {
	earlier, err := c.base.State()
	if err != nil {
		return nil, err
	}
	r, closer, err := c.open(changesName)
	if err != nil {
		return nil, err
	}
	defer func() { _ = closer.Close() }() // it was only read
	s, err := earlier.ApplyDelta(r)
	if err != nil {
		return nil, release.Wrap(ErrBackup, err)
	}
	return s, nil
}

// eventsWithBase yields the events of the base and then the events of the increment, starting at the later state's retention point.
func (c *Content) eventsWithBase(own iter.Seq2[[]byte, error]) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		leaf := c.base.file.manifest.First
		for _, events := range []iter.Seq2[[]byte, error]{c.base.Events(), own} {
			for event, err := range events {
				if leaf++; (err != nil || leaf > c.floor.Leaf) && !yield(event, err) || err != nil {
					return
				}
			}
		}
	}
}
