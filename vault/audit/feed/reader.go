package feed

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// cursor is a place in both logs. It also says what stands before that place, because a log that was restored or replaced uses numbers again.
type cursor struct {
	Cluster  string `json:"cluster"`
	Epoch    uint32 `json:"epoch"`    // the last one that was announced
	Leaf     uint64 `json:"leaf"`     // of the next event
	Event    string `json:"event"`    // id of the one before; empty: not known
	Sequence uint64 `json:"sequence"` // of the next record of the usage log
	Boot     string `json:"boot"`     // of the one before; empty: not known
}

// reader makes records of the logs, from a cursor on.
type reader struct {
	cfg      Config
	at       cursor
	recent   *recent
	tail     *usage.Tail // its own; see recent.read
	hole     uint64      // end of the last records of the usage log that could not be read
	checked  bool        // the event before the cursor
	compared bool        // the record of the usage log before the cursor
	stalled  error       // why the next event cannot be read
	out      []Record
}

// maxEventBytes bounds the events that are in memory at a time.
const maxEventBytes = 1 << 20

// read looks at up to limit records of each log, and says whether there are more. The records are good until the next call.
// After an error the reader is of no more use.
func (r *reader) read(limit int) (records []Record, more bool, err error) {
	if r.at.Cluster != r.cfg.Cluster {
		r.at = cursor{Cluster: r.cfg.Cluster}
		r.out = append(r.out, notice("feed.begun", "the node has no cursor for this receiver, and sends its logs from their beginning"))
	}
	head := r.cfg.Head()
	stalled := r.readEvents(head, limit)
	if stalled != nil {
		stalled = fmt.Errorf("events from leaf %d onwards are delayed until the node has fetched them from another node: %w", r.at.Leaf, stalled)
		if r.stalled == nil {
			r.out = append(r.out, notice("events.delayed", "%v", stalled))
		}
	}
	r.stalled = stalled
	if more, err = r.readUsage(limit); err != nil {
		return nil, false, fmt.Errorf("reading the usage log: %w", err)
	}
	records, r.out = r.out, r.out[:0]
	if r.cfg.OnlyAlerts {
		records = slices.DeleteFunc(records, func(r Record) bool { return r.Type != Alert })
	}
	for i := range records {
		records[i].Cluster, records[i].Node, records[i].Time = r.cfg.Cluster, r.cfg.Node, records[i].Time.UTC()
	}
	return records, more || stalled == nil && max(r.at.Leaf, r.cfg.Journal.Floor().Leaf) < head.Size, nil
}

func (r *reader) readEvents(head Head, limit int) error {
	if head.Epoch > r.at.Epoch {
		n := notice("epoch.begun", "the cluster was recovered or restored, and began epoch %d at leaf %d: events that earlier epochs sent from that leaf on are not in its history", head.Epoch, head.Begins)
		n.Leaf = new(head.Begins)
		r.out, r.at.Epoch = append(r.out, n), head.Epoch
		if r.at.Leaf > head.Begins {
			r.at.Leaf, r.at.Event = head.Begins, ""
		}
	}
	if max(r.at.Leaf, r.cfg.Journal.Floor().Leaf) >= head.Size { // it is greater while a node that started applies its log again
		return nil
	}
	r.skipDropped()
	if !r.checked && r.at.Leaf > 0 && r.at.Event != "" {
		before, err := r.events(r.at.Leaf-1, 1)
		if err != nil {
			return err
		}
		if before[0].ID != r.at.Event {
			r.out = append(r.out, notice("events.replaced", "leaf %d is not the event that was sent; all events are sent again", r.at.Leaf-1))
			r.at.Leaf, r.at.Event = 0, ""
			r.skipDropped()
		}
	}
	r.checked = true
	events, err := r.events(r.at.Leaf, int(min(uint64(limit), head.Size-r.at.Leaf)))
	for _, e := range events {
		r.out, r.at.Leaf, r.at.Event = append(r.out, e), r.at.Leaf+1, e.ID
	}
	return err
}

// events returns at least one event, or an error beside those that come before it.
func (r *reader) events(leaf uint64, limit int) (events []Record, err error) {
	stored, err := r.cfg.Journal.Read(leaf, limit, maxEventBytes)
	if len(stored) == 0 {
		return nil, cmp.Or(err, errors.New("they are not on its disk, which can happen after a snapshot"))
	}
	for _, s := range stored {
		e, err := fsm.DecodeEvent(s.Data)
		if err != nil || !s.Verifies() {
			return events, fmt.Errorf("leaf %d is damaged; run: conclave log verify", s.Leaf)
		}
		events = append(events, ofEvent(e, hex.EncodeToString(s.Hash[:])))
	}
	return events, nil
}

func (r *reader) readUsage(limit int) (more bool, err error) {
	if !r.compared && r.at.Sequence > 0 {
		r.tail = r.cfg.Usage.Tail(r.at.Sequence - 1)
		before, err := r.tail.Read(1)
		switch {
		case err != nil:
			return false, err
		case len(before) == 1 && before[0].Kind == usage.KindHole:
			r.tail = nil // nothing to compare with; a new tail names the part of the hole that was not sent
		case len(before) == 0 || r.at.Boot != "" && before[0].Boot != r.at.Boot:
			r.out = append(r.out, notice("usage.replaced", "record %d of the usage log is not the one that was sent: the log's end was removed; all that it has is sent again", r.at.Sequence-1))
			r.tail, r.at.Sequence, r.at.Boot = nil, 0, ""
		}
	}
	r.compared = true
	r.tail, err = r.recent.read(r.cfg.Usage, r.tail, r.at.Sequence, limit, func(records []logged) {
		for i := range records {
			e := &records[i]
			r.at.Sequence, r.at.Boot = *e.Sequence+1, e.boot
			if e.kind == usage.KindHole {
				r.hole = r.at.Sequence
			}
			if e.kind == usage.KindSegment || e.kind == usage.KindUse && e.Type != Refusal && !r.cfg.wants(e.Class) {
				continue
			}
			if !r.cfg.mutes(&e.Record) {
				r.out = append(r.out, e.Record)
			}
		}
		more = len(records) >= limit
	})
	return more, err
}
