package legacy

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

const (
	journalFolder = "log" // in a data directory
	journalMagic  = "conclave journal 1\n"
)

// emptyCommand is all that today's leaves have beyond the release's: the length of an event's Command, at the end.
var emptyCommand = []byte{0, 0, 0, 0}

// DecodeEvent reads a leaf of the release. It returns fsm.ErrEvent for any other bytes, including a leaf in today's layout.
func DecodeEvent(leaf []byte) (fsm.Event, error) {
	e, err := fsm.DecodeEvent(slices.Concat(leaf, emptyCommand))
	if err == nil && len(e.Command) > 0 { // a leaf of today, cut inside a command that ends with zeros
		return fsm.Event{}, fmt.Errorf("%w: bytes are left over", fsm.ErrEvent)
	}
	return e, err
}

// EncodeEvent is the inverse of DecodeEvent. It reports false for an event with a command, which the release's layout cannot hold.
func EncodeEvent(e fsm.Event) (leaf []byte, ok bool) {
	if len(e.Command) > 0 {
		return nil, false
	}
	leaf = e.Encode()
	return leaf[:len(leaf)-len(emptyCommand)], true
}

// EventLayout lets proof.Verify read the release's exports and proofs, and compare a migrated log with the release's checkpoints.
func EventLayout() *proof.Layout { return &proof.Layout{Decode: DecodeEvent, Encode: EncodeEvent} }

// RetiredActions are the actions of the release's events that no command has any more. A migrated log contains them.
func RetiredActions() []string {
	return []string{"ceremony.sign", "ceremony.start", "share.accept", "share.refuse"}
}

// Leaves yields the lifecycle log in a data directory of the release, from leaf 0 to the last one, and changes no file. It checks each
// leaf against the hash stored with it. The first leaf that is missing or damaged ends the sequence with a *segment.Damage.
//
// A record that a crash left incomplete at the very end is not an error. Only the replicated state knows the log's size and root, so the
// caller must compare them.
func Leaves(dataDir string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		if err := readJournal(filepath.Join(dataDir, journalFolder), func(leaf []byte) bool { return yield(leaf, nil) }); err != nil {
			yield(nil, fmt.Errorf("the lifecycle log in %s: %w", dataDir, err))
		}
	}
}

// journalPage bounds one read, in records and in KiB.
const journalPage = 1024

func readJournal(dir string, visit func([]byte) bool) error {
	files, end, err := openJournal(dir)
	if err != nil {
		return err
	}
	for next := uint64(0); next < end; {
		page, err := readJournalPage(files, next)
		if err != nil {
			return err
		}
		for _, r := range page {
			if tlog.RecordHash(r.Data) != r.Hash {
				return &segment.Damage{Number: r.Number, Reason: "it does not match the hash stored with it"}
			}
			if next++; !visit(r.Data) {
				return nil
			}
		}
	}
	for _, f := range files {
		if f.Damage != nil && f.Damage.Number >= end { // earlier damage was repaired by a later file
			return f.Damage
		}
	}
	return nil
}

// openJournal returns the segments in the order of segment.List, and the number after their last record.
func openJournal(dir string) (files []*segment.File, end uint64, err error) {
	paths, err := segment.List(dir)
	if err != nil {
		return nil, 0, err
	}
	if len(paths) == 0 {
		return nil, 0, fmt.Errorf("%s has no segment: %w", dir, os.ErrNotExist)
	}
	for _, path := range paths {
		f, err := segment.Open(path, journalMagic, journalSum)
		if err != nil {
			return nil, 0, err
		}
		if files = append(files, f); f.Count > 0 {
			end = max(end, f.End())
		}
	}
	return files, end, nil
}

// journalSum is the segment.Sum of the release's lifecycle log.
func journalSum(_ segment.Hash, r segment.Record) segment.Hash { return tlog.RecordHash(r.Data) }

// readJournalPage reads at least one record, beginning with a leaf. Where segments overlap, the later one is valid.
func readJournalPage(files []*segment.File, leaf uint64) ([]segment.Record, error) {
	limit := uint64(journalPage)
	for _, f := range slices.Backward(files) {
		switch {
		case f.First > leaf:
			limit = min(limit, f.First-leaf)
		case leaf < f.End():
			return f.Read(leaf, int(limit), journalPage<<10)
		case f.Damage != nil && f.Damage.Number == leaf:
			return nil, f.Damage
		}
	}
	return nil, &segment.Damage{Number: leaf, Reason: "it is missing: this node has not yet fetched it from the others, or a file was removed"}
}

// IsJournal reports whether the release wrote the lifecycle log in a data directory, or in a folder of segments.
func IsJournal(dir string) bool {
	return hasMagic(dir, journalMagic) || hasMagic(filepath.Join(dir, journalFolder), journalMagic)
}

// hasMagic reports whether the first segment in dir begins with magic. If it cannot be read, today's reader reports why.
func hasMagic(dir, magic string) bool {
	paths, err := segment.List(dir)
	if err != nil || len(paths) == 0 {
		return false
	}
	f, err := wholefile.OpenStored(paths[0])
	if err != nil {
		return false
	}
	head := make([]byte, len(magic))
	_, err = io.ReadFull(f, head)
	return errors.Join(err, f.Close()) == nil && string(head) == magic
}
