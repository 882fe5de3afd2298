package recovery

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/cmd/internal/node/autobackup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// WithIncrement adds the file with the keys that were made after a backup, if a node has saved one beside it.
func WithIncrement(path string, logs []string) ([]string, error) {
	return withBeside(autobackup.Increment(path), logs)
}

// Incremented reports that an increment brings the backup forward to a later state.
type Incremented struct {
	Path     string
	Manifest backup.Manifest
}

func (Incremented) event() {}

const chooseBackup = "an increment works only with its own backup; to find the pair that reaches furthest, pass all nodes' " +
	"backup directories to: conclave backup verify"

// takeIncrement looks for an increment among the later files, and returns the others. From then on the restoration is that of a backup
// of the increment's state.
func (r *Restoration) takeIncrement(logs []string) (others []string, err error) {
	for _, path := range logs {
		f, err := openIfBackup(path)
		switch {
		case err != nil:
			return nil, r.unusable(path, err)
		case f == nil:
			others = append(others, path)
		case !f.Manifest().IsIncrement():
			others, err = append(others, path), f.Close()
		case f.Manifest().Base != r.file.Manifest().Digest:
			err = errors.Join(fmt.Errorf("%w (%s)", f.Manifest().Continues(r.file.Manifest()), chooseBackup), f.Close())
		case r.increment != nil:
			err = errors.Join(errors.New("it is a second increment: give only the newest, which has all of the earlier ones"), f.Close())
		default:
			r.increment, r.incrementPath, r.saved = f, path, f.Manifest()
			if err = r.saved.Continues(r.file.Manifest()); err == nil {
				r.tell.of(Incremented{path, r.saved})
			}
		}
		if err != nil {
			return nil, r.unusable(path, err)
		}
	}
	return others, nil
}

// openIfBackup returns nil for a folder, and for a file that is not a zip archive.
func openIfBackup(path string) (*backup.File, error) {
	f, err := wholefile.OpenStored(path)
	if err != nil {
		return nil, err
	}
	head := make([]byte, 2)
	_, _ = f.ReadAt(head, 0) // what cannot be read is not one, and openLater says why
	if err := f.Close(); err != nil || string(head) != "PK" {
		return nil, err
	}
	return backup.Open(path)
}

// incrementHas reports whether an event of a later file is one that the increment's state already reflects. Later files are checked
// against the backup and not against its increment, because they may end before it.
func (r *Restoration) incrementHas(l later, e fsm.Event) bool {
	return r.increment != nil && l.epoch <= r.saved.Epoch && e.Leaf < r.saved.Log.Size
}

// content opens the backup, with its increment if there is one.
func (r *Restoration) content(key *ceremony.BackupIdentity) (*backup.Content, error) {
	if r.increment == nil {
		return r.file.Content(key)
	}
	return r.file.OpenWithIncrement(r.increment, key)
}

// tellAddedAccess lists the access that the increment adds to the backup, because an intruder's grants would be among it.
func (r *Restoration) tellAddedAccess(content *backup.Content, state *fsm.State) error {
	if r.increment == nil {
		return nil
	}
	var added AddedAccess
	for e, err := range content.Added() {
		if err != nil {
			return err
		}
		if !state.AddsAccess(e) {
			continue
		}
		if k := state.KeyRecordByID(fsm.KeyID(e.SubjectID)); k != nil && e.AddsIrreplaceableData() {
			if v, _ := k.Version(e.Version); v.Exportable { // the event does not say so
				e.Detail += " exportable=true"
			}
		}
		added = append(added, e)
	}
	if len(added) > 0 {
		r.tell.of(added)
	}
	return nil
}
