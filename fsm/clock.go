package fsm

import "time"

// KeptTime is what an administrator said that the time is, when the nodes' clocks had come apart from the time that the cluster had kept.
type KeptTime struct {
	Index uint64 `cbor:"1,keyasint,omitempty"` // at which he said it; 0: nobody ever did
	Time  Time   `cbor:"2,keyasint,omitempty"` // the stamp of that entry
}

// ConfirmClock says that the nodes' clocks are right. The leader has compared them with the administrator's, and stamps the entry by them.
type ConfirmClock struct {
	Time   Time   `cbor:"1,keyasint,omitempty"` // by the administrator's own clock
	Reason string `cbor:"2,keyasint,omitempty"`
}

func (c ConfirmClock) apply(x *execution) error {
	if !c.Time.inCalendar() || c.Time.IsZero() {
		return invalid("the time to confirm is missing or out of range")
	}
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	x.state.cluster.Kept = KeptTime{Index: x.index, Time: x.entry.Time}
	x.restartWaitingPeriods()
	x.emit(Event{Subject: clusterSubject, SubjectID: x.state.cluster.ID, Reason: c.Reason, Detail: "clock=" + stamp(x.entry.Time)})
	return nil
}

// KeepTime has the log tell the time while nothing else happens.
type KeepTime struct {
	// OutageEnded is the end of a Silence in which no node may have answered, so that no public key could be fetched.
	OutageEnded Time `cbor:"1,keyasint,omitempty" level:"5"`
}

func (c KeepTime) apply(x *execution) error {
	if !c.OutageEnded.IsZero() {
		x.restartPublication(min(c.OutageEnded, x.state.now), x.state.Schedule().KeysPublishingSuccessor())
	}
	return nil
}

// LongSilence is more than a cluster with a leader lets pass without an entry.
const LongSilence = 2 * time.Hour

// Silence is a time of more than LongSilence without a log entry.
type Silence struct{ From, Until Time }

// LastSilence returns the latest one up to the given time. Snapshots lack it, so Apply must never read it.
func (s *State) LastSilence(now Time) Silence {
	if !s.now.IsZero() && now.After(s.now.Add(LongSilence)) {
		return Silence{s.now, now}
	}
	return s.silence
}

// Dated reports whether a command plans a date in the life of a key. Whoever stamps it must have a good clock.
func Dated(c Command) bool {
	d, ok := c.(interface{ dated() bool })
	return ok && d.dated()
}
