package fsm

import "time"

// A serving lease has one of these two lengths. Log entries say only "long" or "short", so no release may change the values.
const (
	ShortLease = 3 * time.Second
	LongLease  = 10 * time.Second
)

// LeaseLength records how long serving leases last, so that every leader uses the same length. The zero value means that leases last
// ShortLease, and that all long leases have expired. cluster/DESIGN.md has the safety argument.
type LeaseLength struct {
	Long bool `cbor:"1,keyasint,omitempty"` // true if leases last LongLease, and false if they last ShortLease
	// Shortened is the log index at which the length changed from long to short. It is set only while long leases from before that change
	// may still be running, and is 0 otherwise.
	Shortened uint64 `cbor:"2,keyasint,omitempty"`
}

// LeaseLength returns the length of serving leases. The second result is false if the cluster's feature level is too low to record a
// length.
func (s *State) LeaseLength() (LeaseLength, bool) {
	return s.cluster.Lease, !s.Initialised() || s.FeatureLevel() >= LeaseLevel
}

// SetLeaseLength changes the length of serving leases. If Expired is set, the command changes no length, and records instead that all long
// leases have expired since the length was shortened.
type SetLeaseLength struct {
	Long bool `cbor:"1,keyasint,omitempty"`
	// Expired identifies the shortening whose long leases the leader has waited out. It must equal LeaseLength.Shortened, so the command is
	// refused if the length has changed again in the meantime.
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
