package record

import (
	"context"
	"strconv"

	"github.com/conclave-vault/conclave/fsm"
)

// Mentions reports whether the log has an event of a subject, between the retention point and the state. It checks no rights.
func (k *Keeper) Mentions(s *fsm.State, subject string) (bool, error) {
	page, err := k.eventsOf(s, EventQuery{Subject: subject}, 0, watchBatch)
	return len(page.Events) > 0, err
}

// Covers reports whether the nodes still have every event from a time on.
func (k *Keeper) Covers(s *fsm.State, since fsm.Time) (bool, error) {
	floor := s.Cluster().Floor.Leaf
	if floor == 0 {
		return true, nil
	}
	records, err := k.readLog(floor, 1) // there is one, because raising the retention point is an event
	if err != nil {
		return false, err
	}
	oldest, err := k.decodeRecord(records[0])
	return err == nil && oldest.Time.Before(since), err
}

// RaisesSince returns the raises of the feature level that the nodes have from a time on, newest first. It checks no rights. It does not
// use the index of subjects, which needs the whole log, so only damage after that time can make it fail.
func (k *Keeper) RaisesSince(ctx context.Context, s *fsm.State, since fsm.Time) (raises []fsm.Event, err error) {
	q := EventQuery{Actions: []string{string(fsm.ActionOf(fsm.RaiseFeatureLevel{}))}, Since: since.Time()}
	for end := s.Tree().Size; ; {
		page, err := k.backwards(ctx, s, q, end, watchBatch)
		if raises = append(raises, page.Events...); err != nil || page.Next == "" {
			return raises, err
		}
		if end, err = strconv.ParseUint(page.Next, 10, 64); err != nil {
			return raises, err
		}
	}
}
