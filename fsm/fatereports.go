package fsm

import "strings"

// This file decides which calls suggest that an old key version is still needed, and when a node must report them. fate.go applies those
// reports to the state.

// Refusal describes a call by an authorised caller that was refused because of the key version's state.
type Refusal struct {
	Caller Actor
	// Searched is true if the call named no version, so that the node tried each usable version and none matched. This version was not
	// tried because of its state, and may be the version that the caller needed.
	Searched bool
}

// BuildRefusalReport builds the report with which a node tells the cluster about a refused call. It sets only the fields that exist at the
// cluster's feature level. send is true if the node must send the report.
func (s Schedule) BuildRefusalReport(r Refusal, k *Key, v *KeyVersion, now Time) (used UsedVersion, send bool) {
	used = UsedVersion{Key: k.ID, Version: v.Version}
	switch {
	case r.Searched && k.searchObjects(v):
		used.Asked = true
		used.By = r.Caller
	case r.Searched && !v.SignedOff(): // a failed search is weak evidence: it may have been meant for any version, or for none
		return used, false
	case !s.state.keepsVersions():
		used.Asked = true
	case r.Searched && !s.waitsOnSignOffAlone(k, v, now):
		used.Searched = true
	default:
		// A failed search also gets here if it will hold a scheduled destruction. It is reported as a refused call, which makes the version
		// kept. If it were reported as a search, the version would be held but not kept, and a job's next sign-off of a range could end the
		// hold.
		used.Asked = true
		used.By = r.Caller
	}
	return used, s.mustReportRefusal(k, v, now)
}

// SearchCounts reports whether a failed search that had to leave a version out is evidence about that version. Such a search may have been
// meant for any version that it skipped, or for none.
func (k *Key) SearchCounts(v *KeyVersion) bool { return v.SignedOff() || k.searchObjects(v) }

// searchObjects reports whether a failed search holds a person's order to destroy the version. It does if the key decrypts, because a
// failed decryption is rare and its data would be lost. A wrong MAC can come from anyone, so it counts only against a sign-off.
func (k *Key) searchObjects(v *KeyVersion) bool {
	return v.awaitsObjections() && !v.DestroyAt.IsZero() && (v.SignedOff() || isEncryptionAlgorithm(k.Algorithm))
}

// waitsOnSignOffAlone reports whether a version's scheduled destruction depends only on its sign-off. Withdrawing the sign-off would then
// hold the destruction.
func (s Schedule) waitsOnSignOffAlone(k *Key, v *KeyVersion, now Time) bool {
	byTime := k.finishByTime(s.state.Classes().Record(k.Class), v, s.writesRecordedSince())
	return v.State == StateDestroyScheduled && v.DestroyIfFinished && (v.RetiresWithFolder() || !byTime.Reached(max(now, s.state.now)))
}

// mustReportRefusal reports whether a node must tell the cluster about a refused call now. It must if the report would hold a destruction,
// withdraw a sign-off or mark the version as kept. Other refusals are reported only once in each LastUseWithin, as successful uses are.
func (s Schedule) mustReportRefusal(k *Key, v *KeyVersion, now Time) bool {
	protected := v.State == StateDestroyScheduled && s.state.IsProtectedWhileInUse(k, v)
	if !protected && s.state.FeatureLevel() < FinishedLevel {
		return false
	}
	keeps := s.state.keepsVersions() && (v.signOffWithdrawnFor(BecauseSearched) || v.DestroysConditionally()) && s.Kept(k, v) == nil
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	holds := (protected || v.awaitsObjections()) && !v.DestroyAt.IsZero()
	return v.SignedOff() || keeps || holds || !now.Before(use.LastAsked.Add(LastUseWithin))
}

// lateReadEvidence reports whether a read at the given time came after the end of the version's data lifetime, and returns the evidence to
// record if so. A read does not count if a person has since signed off the version by name.
func (s Schedule) lateReadEvidence(class *Class, k *Key, v *KeyVersion, at Time) (evidence Keep, outlives bool) {
	old := v.Version != k.Primary && !k.ReplacedAt(v.Version).IsZero()
	if !old || !k.hasLifetime(class, v) || v.State >= StateDestroying || !at.After(v.NamedAt) {
		return Keep{}, false
	}
	// The data that was read may come from a write that the cluster never recorded, so assume the latest time at which such a write was
	// possible. Nodes reported no writes before WritesSince, so a use before then may itself have been a write.
	written := max(k.lastWrite(v), s.state.ledger.WritesSince)
	if lost := s.state.cluster.Unaccounted; !lost.After(at) {
		written = max(written, lost)
	}
	evidence = Keep{Cause: BecauseRead, At: at, Age: at.Sub(written)}
	return evidence, evidence.Age > class.DataLifetime
}

// WouldKeepVersionIfRead reports whether a read at the given time would make the version kept. A node reports such a read at once.
func (s Schedule) WouldKeepVersionIfRead(k *Key, v *KeyVersion, at Time) bool {
	class := s.state.Classes().Record(k.Class)
	_, outlives := s.lateReadEvidence(class, k, v, at)
	return outlives && s.state.keepsVersions() && v.keepEvidence(class) == nil
}

// usesPastLifetime finds the key's versions that were last used after the end of the class's data lifetime, and returns their records of
// use. It skips a version that is signed off, because the previous lifetime still covered the use when the sign-off was made.
func (s Schedule) usesPastLifetime(class *Class, k *Key) (all []VersionUse) {
	if !s.state.keepsVersions() || class.DataLifetime == 0 || len(k.Versions) == 1 {
		return nil
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
		if _, outlives := s.lateReadEvidence(class, k, v, use.LastUsed); outlives && !v.SignedOff() {
			all = append(all, use)
		}
	}
	return all
}

// storesData reports whether the key produces data that can later be read only with the secret of the same version. It is false for signing
// keys, because verifying needs no secret. It is also false for key agreement, because the cluster cannot tell whether an agreement
// protects new data or opens old data.
func (k *Key) storesData() bool {
	return k.Issues == "" && !IsSigningAlgorithm(k.Algorithm) && !strings.HasPrefix(k.Algorithm, "ecdh-")
}

// noteWritesAndRewraps copies two times from a node's report into the version's record of use: when the version last protected new data
// after it was replaced, and when one of its ciphertexts was last rewrapped. Schedule.WriteMissedByRewrapAt compares them.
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

// WriteMissedByRewrapAt detects data that a rewrap job has missed. If the version protected new data after it was first replaced, and no
// rewrap has happened since, it returns the time of that write. Otherwise it returns zero. Even a job that has rewrapped all the data that
// it knows of cannot have rewrapped the data of that write.
func (s Schedule) WriteMissedByRewrapAt(k *Key, v *KeyVersion) Time {
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	if use.LastRewrap.After(use.LateWrite) || !use.LateWrite.After(v.NamedAt) || v.State >= StateDestroying {
		return 0
	}
	return use.LateWrite
}
