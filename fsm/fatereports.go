package fsm

import "strings"

// This file decides which calls count against a version being finished. fate.go applies the reports of those calls.

// Refusal is a call that the caller had the right to make, but that the version's state has refused.
type Refusal struct {
	Caller Actor
	// Searched reports that the call named no version, matched none of the usable versions, and had to leave this version out.
	Searched bool
}

// ReportOf returns a node's report of a refusal, using only the fields that the feature level has. send is true if the node must send
// the report.
func (s Schedule) ReportOf(r Refusal, k *Key, v *KeyVersion, now Time) (used UsedVersion, send bool) {
	used = UsedVersion{Key: k.ID, Version: v.Version}
	switch {
	case r.Searched && !v.SignedOff(): // the search may have meant any version, or none
		return used, false
	case !s.state.keepsVersions():
		used.Asked = true
	case r.Searched && !s.waitsOnSignOffAlone(k, v, now):
		used.Searched = true
	default:
		// This includes a search that holds a destruction. As a doubt it would leave the version held and not kept, so that the
		// job's next range could end the hold.
		used.Asked = true
		used.By = r.Caller
	}
	return used, s.mustReportRefusal(k, v, now)
}

// waitsOnSignOffAlone reports whether a version's destruction is scheduled, and would be held if its sign-off were withdrawn.
func (s Schedule) waitsOnSignOffAlone(k *Key, v *KeyVersion, now Time) bool {
	byTime := k.finishByTime(s.state.Classes().Record(k.Class), v, s.writesRecordedSince())
	return v.State == StateDestroyScheduled && v.DestroyIfFinished && !byTime.Reached(max(now, s.state.now))
}

// mustReportRefusal reports whether a refusal must be reported now. That is always so if it holds a destruction, withdraws a sign-off or
// keeps the version. Any other refusal is reported as rarely as uses are.
func (s Schedule) mustReportRefusal(k *Key, v *KeyVersion, now Time) bool {
	protected := v.State == StateDestroyScheduled && s.state.Protects(k, v)
	if !protected && s.state.FeatureLevel() < FinishedLevel {
		return false
	}
	keeps := s.state.keepsVersions() && (v.signOffWithdrawnFor(BecauseSearched) || v.DestroysConditionally()) && s.Kept(k, v) == nil
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	return v.SignedOff() || keeps || (protected && !v.DestroyAt.IsZero()) || !now.Before(use.LastAsked.Add(LastUseWithin))
}

// lateRead returns the evidence of a read, and whether the read came after the version's data lifetime in the class. A sign-off by
// name overrules all earlier reads.
func (s Schedule) lateRead(class *Class, k *Key, v *KeyVersion, at Time) (evidence Keep, outlives bool) {
	old := v.Version != k.Primary && !k.ReplacedAt(v.Version).IsZero()
	if !old || !k.hasLifetime(class, v) || v.State >= StateDestroying || !at.After(v.NamedAt) {
		return Keep{}, false
	}
	// The data may come from a write that was never recorded. Before WritesSince, the use itself may have been a write.
	written := max(k.lastWrite(v), s.state.ledger.WritesSince)
	if lost := s.state.cluster.Unaccounted; !lost.After(at) {
		written = max(written, lost)
	}
	evidence = Keep{Cause: BecauseRead, At: at, Age: at.Sub(written)}
	return evidence, evidence.Age > class.DataLifetime
}

// ReadWouldKeep reports whether a read at the given time would make the version kept. A node reports such a read at once.
func (s Schedule) ReadWouldKeep(k *Key, v *KeyVersion, at Time) bool {
	class := s.state.Classes().Record(k.Class)
	_, outlives := s.lateRead(class, k, v, at)
	return outlives && s.state.keepsVersions() && v.keptIn(class) == nil
}

// usesPastLifetime returns the uses of the versions whose last recorded use shows the class's lifetime to be too short. It skips a version
// with a standing sign-off, because that sign-off was made while the earlier lifetime covered the use.
func (s Schedule) usesPastLifetime(class *Class, k *Key) (all []VersionUse) {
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

// storesData reports whether data that the key protects needs the same version's secret later. A signature does not. Key agreement is
// left out too, because an agreement that protects new data cannot be told from one that opens old data.
func (k *Key) storesData() bool {
	return k.Issues == "" && !Signs(k.Algorithm) && !strings.HasPrefix(k.Algorithm, "ecdh-")
}

// noteWritesAndRewraps records the late writes and the rewraps of a report.
func (u *VersionUse) noteWritesAndRewraps(s *State, k *Key, used UsedVersion) {
	if !s.keepsVersions() || !k.storesData() {
		return
	}
	replaced := k.ReplacedAt(used.Version)
	if written := min(used.WroteAt, s.now); !replaced.IsZero() && written.After(replaced) {
		u.LateWrite = max(u.LateWrite, written)
	}
	u.LastRewrap = max(u.LastRewrap, min(used.RewrappedAt, s.now))
}

// UnmovedWrite returns the time of a write that came after the version was first replaced, and that no rewrap has followed, or zero.
// A job that has rewrapped all the data it knows of cannot have rewrapped the data of that write.
func (s Schedule) UnmovedWrite(k *Key, v *KeyVersion) Time {
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	if use.LastRewrap.After(use.LateWrite) || !use.LateWrite.After(v.NamedAt) || v.State >= StateDestroying {
		return 0
	}
	return use.LateWrite
}
