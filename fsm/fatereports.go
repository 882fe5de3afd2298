package fsm

import "strings"

// This file says which calls speak against a version being finished. What their reports then do is in fate.go.

// lateRead returns the evidence of a read that came after the version's data lifetime in a class. A sign-off by name has answered
// all earlier reads.
func (s Schedule) lateRead(class *Class, k *Key, v *KeyVersion, at Time) (evidence Keep, outlives bool) {
	old := v.Version != k.Primary && !k.ReplacedAt(v.Version).IsZero()
	if !old || !k.hasLifetime(class, v) || v.State >= StateDestroying || !at.After(v.NamedAt) {
		return Keep{}, false
	}
	// The data may come from a write that was never recorded. Before WritesSince, the use itself may have been one.
	written := max(k.lastWrite(v), s.state.ledger.WritesSince)
	if lost := s.state.cluster.Unaccounted; !lost.After(at) {
		written = max(written, lost)
	}
	evidence = Keep{Cause: BecauseRead, At: at, Age: at.Sub(written)}
	return evidence, evidence.Age > class.DataLifetime
}

// Outlives reports whether a read at the given time would make the version kept. A node reports such a read at once.
func (s Schedule) Outlives(k *Key, v *KeyVersion, at Time) bool {
	class := s.state.Classes().Record(k.Class)
	_, outlives := s.lateRead(class, k, v, at)
	return outlives && s.state.keepsVersions() && v.keptIn(class) == nil
}

// outlivedBy returns the versions whose last recorded use would show a class's lifetime to be too short. A standing sign-off was
// made while the earlier lifetime covered that use.
func (s Schedule) outlivedBy(class *Class, k *Key) (all []VersionUse) {
	if !s.state.keepsVersions() || class.DataLifetime == 0 || len(k.Versions) == 1 {
		return nil
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
		if _, outlives := s.lateRead(class, k, v, use.LastUsed); outlives && !v.SignedOff() {
			all = append(all, use)
		}
	}
	return all
}

// storesData reports whether what the key protects needs the same version's secret later. A signature does not, and a key
// agreement cannot be told from the opening of its data.
func (k *Key) storesData() bool {
	return k.Issues == "" && !Signs(k.Algorithm) && !strings.HasPrefix(k.Algorithm, "ecdh-")
}

// noteMoves records the late writes and the rewraps of a report.
func (u *VersionUse) noteMoves(s *State, k *Key, used UsedVersion) {
	if !s.keepsVersions() || !k.storesData() {
		return
	}
	replaced := k.ReplacedAt(used.Version)
	if written := min(used.WroteAt, s.now); !replaced.IsZero() && written.After(replaced) {
		u.LateWrite = max(u.LateWrite, written)
	}
	u.LastRewrap = max(u.LastRewrap, min(used.RewrappedAt, s.now))
}

// UnmovedWrite returns the time of a write after the version's first replacement that no rewrap has followed, or zero. A job that
// has moved all that it knows of cannot have moved that data.
func (s Schedule) UnmovedWrite(k *Key, v *KeyVersion) Time {
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	if use.LastRewrap.After(use.LateWrite) || !use.LateWrite.After(v.NamedAt) || v.State >= StateDestroying {
		return 0
	}
	return use.LateWrite
}
