package recovery

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/replica"
)

// Dropped lists the entries that a recovery leaves out because of Survivor.StopBefore.
type Dropped []DroppedEntry

// DroppedEntry describes a command that was proposed. It may have been refused, or never committed.
type DroppedEntry struct {
	Index  uint64
	Time   fsm.Time
	Actor  fsm.Actor
	Action fsm.Action // empty if this build cannot read the entry
	Key    fsm.KeyName
	// Fields are given only for a restriction, which the operator must repeat. Other commands may carry shares or wrapped keys.
	Fields []string
}

func (Dropped) event() {}

// Restricts reports whether the command may have restricted something.
func (e DroppedEntry) Restricts() bool { return e.Action.Deed().Has(fsm.Restricts) }

// droppedMark separates the operator's reason from the note about dropped entries.
const droppedMark = " -- Known log entries are dropped on purpose: "

// disclose adds the counts to the operator's reason. Custodians' programs of every release show and sign the reason,
// which would not hold for a new field of the request.
func (d Dropped) disclose(reason string) (string, error) {
	if len(d) == 0 {
		return reason, nil
	}
	restricting := 0
	for _, e := range d {
		if e.Restricts() || e.Action == "" {
			restricting++
		}
	}
	note := fmt.Sprintf("%s%d from entry %d on, of which %d may revoke or restrict", droppedMark, len(d), d[0].Index, restricting)
	if room := fsm.MaxReason - len(note); len(reason) > room {
		given := len(withoutNotes(reason))
		return "", fmt.Errorf("with --stop-before, --reason may have at most %d bytes; this one has %d", given-(len(reason)-room), given)
	}
	return reason + note, nil
}

// HasReason reports whether an epoch was requested with the given --reason.
func HasReason(begin fsm.BeginEpoch, reason string) bool {
	given, reason := withoutNotes(begin.Reason), withoutNotes(reason)
	return given == reason || given == epoch.AddWaiverPrefix(reason)
}

// replay applies an entry of the node's log, or lists it as dropped.
func (s *Survivor) replay(index uint64, entry []byte) error {
	if index != s.StopBefore && len(s.dropped) == 0 {
		_, events, err := replica.ApplyTo(s.machine, index, entry)
		s.keep(events)
		return err
	}
	d := DroppedEntry{Index: index}
	replica.Catch(func() { // the bug may be in any method of the command, and a partial description is enough
		e, err := fsm.DecodeEntry(entry)
		if err != nil {
			return
		}
		d.Time, d.Actor, d.Action = e.Time, e.Actor, fsm.ActionOf(e.Command)
		if d.Key = fsm.KeyOf(e.Command); d.Restricts() {
			d.Fields = fsm.Words(e.Command)
		}
	})
	s.dropped = append(s.dropped, d)
	return nil
}

// ErrStopIsIncomplete refuses a recovery that drops entries and declares that nothing was lost.
var ErrStopIsIncomplete = errors.New(
	"--stop-before may drop revocations, so the keys must be held: make the request without --complete")

// checkStop says why an epoch cannot begin before StopBefore.
func (s *Survivor) checkStop(complete bool) error {
	switch {
	case s.StopBefore == 0:
		return nil
	case complete:
		return ErrStopIsIncomplete
	case len(s.dropped) == 0:
		return fmt.Errorf("--stop-before %d: this node's log has no command with that index after its latest snapshot, and ends at %d; "+
			"use the index in the server's error", s.StopBefore, s.remains.Last().Index)
	case s.State().Tree().Size < s.journal.Floor().Leaf:
		return fmt.Errorf("--stop-before %d: later events have already moved to the archives; install the build that applied the entry, "+
			"or restore a backup", s.StopBefore)
	}
	return nil
}
