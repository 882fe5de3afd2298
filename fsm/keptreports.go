package fsm

import (
	"slices"
	"strings"
)

// This file decides what the nodes' reports of calls say about a version being needed.

// noteNeed applies what a node's report says against a version being finished.
func (k *Key) noteNeed(x *execution, used UsedVersion) {
	v, _ := k.Version(used.Version)
	if written := min(used.WroteAt, x.state.now); written.After(v.WrittenAt) && k.Issues == "" { // an issuer signs status
		v.WrittenAt = written
		k.putQuietly(x, v)
	}
	weighs := x.state.FeatureLevel() >= KeptLevel
	// A search withdraws a sign-off without refuting it, so noise must not hide the call that does.
	stated := v.SignedOff() || v.withdrawnFor(BecauseSearched)
	switch {
	case stated && used.Asked:
		k.withdrawSignOff(x, v.Version, BecauseAsked, used.By, "a caller with the right asked for it")
	case stated && used.At.After(v.SignOff.At):
		k.withdrawSignOff(x, v.Version, BecauseUsed, used.By, "it was used")
	case !weighs:
	case used.Asked && v.DestroysConditionally() && v.keptIn(x.state.Classes().Record(k.Class)) == nil:
		k.keepVersion(x, v.Version, Keep{Cause: BecauseAsked, Caller: used.By}, "a caller with the right asked for it")
	default:
		k.noteRead(x, v.Version, min(used.At, x.state.now), used.By)
	}
	switch v := k.VersionRecord(used.Version); {
	case !weighs || !v.SignedOff():
	case used.Searched:
		k.withdrawSignOff(x, v.Version, BecauseSearched, "", "a search that found no version may have been for it")
	case !used.WroteAt.IsZero() && !x.state.Schedule().UnmovedWrite(k, v).IsZero(): // the range would have skipped it
		k.withdrawSignOff(x, v.Version, BecauseWritten, "", "a write from before its sign-off was reported afterwards")
	}
}

// putQuietly stores a version without a new revision, or a caller could make every update of the key fail.
func (k *Key) putQuietly(x *execution, v KeyVersion) {
	k.Versions = slices.Clone(k.Versions)
	k.Versions[v.Version-1] = v
	x.state.setKey(*k)
}

// noteRead keeps a version if a read at the given time shows its data lifetime to be too short.
func (k *Key) noteRead(x *execution, n Version, at Time, caller Actor) {
	v, _ := k.Version(n)
	class := x.state.Classes().Record(k.Class)
	evidence, outlives := x.state.Schedule().lateRead(class, k, &v, at)
	evidence.Caller = caller
	switch kept := v.keptIn(class); {
	case !outlives:
	case v.SignedOff(): // the read came first, so the range would have skipped the version
		k.withdrawSignOff(x, n, BecauseUsed, caller, "it was read after its data lifetime")
	case kept == nil:
		k.keepVersion(x, n, evidence, "it was read after its data lifetime")
	case kept.Cause == BecauseRead && evidence.Age > kept.Age:
		v.Kept = &Keep{Cause: BecauseRead, At: kept.At, Caller: kept.Caller, Age: evidence.Age}
		k.putQuietly(x, v)
	}
}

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
	return outlives && s.state.FeatureLevel() >= KeptLevel && v.keptIn(class) == nil
}

// outlivedBy returns the versions whose last recorded use would show a class's lifetime to be too short. A standing sign-off was
// made while the earlier lifetime covered that use.
func (s Schedule) outlivedBy(class *Class, k *Key) (all []VersionUse) {
	if s.state.FeatureLevel() < KeptLevel || class.DataLifetime == 0 || len(k.Versions) == 1 {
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

// noteEarlierReads holds a lifetime that is new to these keys against the reads that the ledger has already.
func (x *execution) noteEarlierReads(keys func(func(*Key) bool)) {
	var names []KeyName
	for k := range keys {
		if len(x.state.Schedule().outlivedBy(x.state.Classes().Record(k.Class), k)) > 0 {
			names = append(names, k.Name)
		}
	}
	for _, name := range names {
		k, _ := x.state.Key(name)
		for _, use := range x.state.Schedule().outlivedBy(x.state.Classes().Record(k.Class), &k) {
			k.noteRead(x, use.Version, use.LastUsed, "")
			k.holdIfInUse(x, use.Version, "")
		}
	}
}

// storesData reports whether what the key protects needs the same version's secret later. A signature does not, and a key
// agreement cannot be told from the opening of its data.
func (k *Key) storesData() bool {
	return k.Issues == "" && !Signs(k.Algorithm) && !strings.HasPrefix(k.Algorithm, "ecdh-")
}

// noteMoves records the late writes and the rewraps of a report.
func (u *VersionUse) noteMoves(s *State, k *Key, used UsedVersion) {
	if s.FeatureLevel() < KeptLevel || !k.storesData() {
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
