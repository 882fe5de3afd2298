package record

import "github.com/conclave-vault/conclave/fsm"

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
