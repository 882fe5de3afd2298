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

// Base is what a node remembers about a full backup, so that it can later write increments. An increment is a file with only the changes
// since that backup. A Base holds no key material.
type Base struct {
	digest    [32]byte
	recipient []byte
	tree      fsm.Frontier
	records   *fsm.Baseline
}

// NewBase returns the Base for writing increments to a full backup of the state s.
func NewBase(s *fsm.State) *Base {
	master, _ := s.Master()
	return &Base{s.Digest(), master.Backup, *s.Frontier(), s.Baseline()}
}

// IsIncrement reports whether the manifest belongs to an increment, a file that holds only the changes since a full backup. The manifest of
// an increment describes the state after those changes.
func (m Manifest) IsIncrement() bool { return m.Base != [32]byte{} }

// WriteIncrement writes everything that has changed since the full backup that base describes: the state records that differ, and the newer
// events. The full backup and the increment together are a backup of the current state.
func WriteIncrement(w io.Writer, s Source, base *Base) (Manifest, error) {
	if err := s.State.Damage(); err != nil {
		return Manifest{}, err
	}
	if master, _ := s.State.Master(); !bytes.Equal(master.Backup, base.recipient) {
		return Manifest{}, errors.New("the master key has changed since the last backup, so the next one must be a full backup")
	}
	// Copy the base's Merkle tree, because writing the increment appends to the tree.
	tree, err := fsm.NewFrontier(base.tree.Size(), base.tree.Hashes())
	if err != nil {
		return Manifest{}, err
	}
	return s.write(w, Manifest{Since: tree.Size(), Base: base.digest}, map[string]func(io.Writer) error{
		changesName: func(w io.Writer) error { return s.State.WriteDelta(w, base.records) },
		logName:     func(w io.Writer) error { return s.writeLogAfter(w, tree) },
	})
}

// Continues checks that m is the manifest of an increment to the backup whose manifest is base. It also checks that the node that wrote the
// increment is in a roster that the custodians have signed.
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

// OpenWithIncrement opens the full backup f together with an increment to it. It is like Content, but the result
// includes the increment's changes.
func (f *File) OpenWithIncrement(increment *File, key *ceremony.BackupIdentity) (*Content, error) {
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

// changedState returns the state that an increment describes. It reads the state of the full backup, and applies the increment's changes.
func (c *Content) changedState() (*fsm.State, error) {
	earlier, err := c.base.State()
	if err != nil {
		return nil, err
	}
	r, closer, err := c.open(changesName)
	if err != nil {
		return nil, err
	}
	defer func() { _ = closer.Close() }() // the data was only read, so a failed Close loses nothing
	s, err := earlier.ApplyDelta(r)
	if err != nil {
		return nil, release.Wrap(ErrBackup, err)
	}
	return s, nil
}

// eventsWithBase yields the events of the full backup, followed by the increment's own events. It skips the events before the retention
// point of the increment's state, because that state no longer keeps them.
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
