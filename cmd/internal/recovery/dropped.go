package recovery

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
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
		if d.Key = fsm.KeyOf(e.Command); d.Action.Deed().Has(fsm.Restricts) {
			d.Fields = fsm.Words(e.Command)
		}
	})
	s.dropped = append(s.dropped, d)
	return nil
}

// checkStop says why an epoch cannot begin before StopBefore.
func (s *Survivor) checkStop(complete bool) error {
	switch {
	case s.StopBefore == 0:
		return nil
	case complete:
		return errors.New("--stop-before may drop revocations, so the keys must be held: make the request without --complete")
	case len(s.dropped) == 0:
		return fmt.Errorf("--stop-before %d: this node's log has no command with that index after its latest snapshot, and ends at %d; "+
			"use the index in the server's error", s.StopBefore, s.remains.Last().Index)
	case s.State().Tree().Size < s.journal.Floor().Leaf:
		return fmt.Errorf("--stop-before %d: later events have already moved to the archives; install the build that applied the entry, "+
			"or restore a backup", s.StopBefore)
	}
	return nil
}
