package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// KeepRequest keeps what custodians are asked. The answers are sealed to keys that a rehearsal wipes, so none takes the place of a request in earnest.
func KeepRequest(dir string, r epoch.Request) error {
	if before, err := KeptRequest(dir); err == nil && r.Rehearsal && !before.Rehearsal && before.Timely(time.Now()) == nil {
		return fmt.Errorf("%s is waiting for custodians' answers to a real request, which a rehearsal would invalidate: rehearse with "+
			"another data directory, or remove %s", dir, filepath.Join(dir, RequestFile))
	}
	text, err := r.Encode()
	if err != nil {
		return err
	}
	return wholefile.Replace(filepath.Join(dir, RequestFile), text)
}

// KeptRequest reads the last request of a data directory.
func KeptRequest(dir string) (r epoch.Request, err error) {
	text, err := wholefile.ReadStored(filepath.Join(dir, RequestFile))
	if errors.Is(err, os.ErrNotExist) {
		return r, errors.New("no request was made on this machine, or it was already completed: create one first, without --answer")
	}
	if err != nil {
		return r, err
	}
	return epoch.ParseRequest(text)
}

// PendingEvents are those that the lifecycle log gets once the new epoch has begun. Had it them before, and the epoch did not begin, the old state would lack them.
type PendingEvents struct {
	Index  uint64 // at which the epoch begins
	First  uint64 // leaf
	Events [][]byte
	// Cut reports that the recovery dropped entries, whose events the lifecycle log may have from First on.
	Cut bool `cbor:",omitempty"`
}

// PendingOf collects the last events of a state, which the lifecycle log lacks.
func PendingOf(state *fsm.State, late []fsm.Event) PendingEvents {
	p := PendingEvents{Index: state.Applied(), First: state.Tree().Size - uint64(len(late))}
	for _, e := range late {
		p.Events = append(p.Events, e.Encode())
	}
	return p
}

// Save keeps the events in EventsFile.
func (p PendingEvents) Save(dir string, key *datakey.Key) error {
	text, err := cbor.Marshal(p)
	if err != nil {
		return err
	}
	return SaveSealed(dir, EventsFile, key, text)
}

// SettleEvents gives the lifecycle log the events of an epoch that has begun: at once, or, if that was interrupted, before the node starts.
func SettleEvents(dir string, storage cluster.Config, rest Keys) error {
	path := filepath.Join(dir, EventsFile)
	text, err := ReadSealed(dir, EventsFile, rest.Logs)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var p PendingEvents
	if err == nil {
		err = cbor.Unmarshal(text, &p)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	storage.Sealer = rest.Ring
	begun, err := cluster.HasBegun(storage, p.Index)
	if err != nil || !begun {
		return errors.Join(err, wholefile.Remove(path))
	}
	j, err := OpenLog(dir, rest.Logs)
	if err != nil {
		return err
	}
	if p.Cut {
		if err := j.Cut(p.First); err != nil {
			return errors.Join(fmt.Errorf("removing the events of dropped entries: %w", err), j.Close())
		}
	}
	if err := errors.Join(j.Fill(p.First, p.Events), j.Close()); err != nil {
		return fmt.Errorf("recording the new epoch: %w", err)
	}
	return errors.Join(wholefile.Remove(path), wholefile.Remove(filepath.Join(dir, RequestFile)))
}
