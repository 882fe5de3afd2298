package fsm

import "time"

// The two lengths of a serving lease. They are part of the log's meaning, so no release may change them.
const (
	ShortLease = 3 * time.Second
	LongLease  = 10 * time.Second
)

// LeaseLength is the length of serving leases, on which all leaders must agree. The zero value is ShortLease, with no longer lease
// outstanding. cluster/DESIGN.md has the safety argument.
type LeaseLength struct {
	Long bool `cbor:"1,keyasint,omitempty"` // leases last LongLease
	// Shortened is the index from which leases are short, for as long as earlier long leases may exist. Otherwise it is 0.
	Shortened uint64 `cbor:"2,keyasint,omitempty"`
}

// LeaseLength returns the length of serving leases, or false if the feature level has no record of it.
func (s *State) LeaseLength() (LeaseLength, bool) {
	return s.cluster.Lease, !s.Initialised() || s.FeatureLevel() >= LeaseLevel
}

// SetLeaseLength changes the length of serving leases. With Expired, it records instead that the last long lease has expired.
type SetLeaseLength struct {
	Long bool `cbor:"1,keyasint,omitempty"`
	// Expired is the LeaseLength.Shortened that the leader waited for. A later change makes the command stale, and it is refused.
	Expired uint64 `cbor:"2,keyasint,omitempty"`
	Reason  string `cbor:"3,keyasint,omitempty"`
}

func (c SetLeaseLength) apply(x *execution) error {
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	length := &x.state.cluster.Lease
	event := Event{Subject: clusterSubject, SubjectID: x.state.cluster.ID, Reason: c.Reason}
	switch {
	case c.Expired != 0 && (c.Long || c.Expired != length.Shortened):
		return refuse(CodeConflict, "the length of serving leases was not last shortened at index %d", c.Expired)
	case c.Expired != 0:
		*length = LeaseLength{}
	case c.Long == length.Long:
		return refuse(CodeConflict, "serving leases already have that length")
	case c.Long:
		*length, event.From, event.To = LeaseLength{Long: true}, ShortLease.String(), LongLease.String()
		x.emit(event)
	default:
		*length, event.From, event.To = LeaseLength{Shortened: x.index}, LongLease.String(), ShortLease.String()
		x.emit(event)
	}
	return nil
}
