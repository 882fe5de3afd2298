package fsm

import (
	"slices"
	"strings"
)

// Statement is the reason why a key version counts as finished, which means that no data needs the version any more. The values appear in
// the API.
type Statement string

// The reasons for which a version can be finished.
const (
	BySignOff      Statement = "sign-off"
	ByDataLifetime Statement = "data-lifetime"
	ByExpiry       Statement = "expiry" // the last token or certificate that the version issued has expired
)

// Finish says when a key version becomes finished, which means that no data needs it any more, and for what reason. The zero value means
// that nothing finishes the version.
type Finish struct {
	By Statement
	At Time
}

// Reached reports whether the version is finished at the given time.
func (f Finish) Reached(now Time) bool { return f.By != "" && !f.At.After(now) }

// Finish returns when and why a version becomes finished, if nobody intervenes. A version never becomes finished merely because it is
// unused.
func (s Schedule) Finish(k *Key, v *KeyVersion) Finish {
	return s.finishUnderClass(s.state.Classes().Record(k.Class), k, v)
}

func (s Schedule) finishUnderClass(class *Class, k *Key, v *KeyVersion) Finish {
	return k.finish(class, v, s.writesRecordedSince())
}

func (s Schedule) writesRecordedSince() Time {
	return max(s.state.ledger.WritesSince, s.state.cluster.Unaccounted)
}

// finish implements Schedule.Finish. recordedSince is the time since which the cluster has recorded every write.
func (k *Key) finish(class *Class, v *KeyVersion, recordedSince Time) Finish {
	if v.Version >= k.Primary || v.State >= StateDestroying || v.keepEvidence(class) != nil {
		return Finish{}
	}
	f := k.finishByTime(class, v, recordedSince)
	if v.SignedOff() && !f.Reached(v.SignOff.At) {
		f = Finish{BySignOff, v.SignOff.At}
	}
	return f
}

// finishByTime returns when the passing of time alone finishes a version: either everything that it issued expires, or its data lifetime
// ends. It ignores sign-offs, and assumes that the version has been replaced and is not kept.
func (k *Key) finishByTime(class *Class, v *KeyVersion, recordedSince Time) (f Finish) {
	switch {
	case v.Spared:
	case !v.IssuedUntil.IsZero():
		f = Finish{ByExpiry, v.IssuedUntil}
	case k.hasLifetime(class, v):
		f = Finish{ByDataLifetime, max(k.lastWrite(v), recordedSince).Add(class.DataLifetime)}
	}
	return f
}

// hasLifetime reports whether the class has a data lifetime that applies to the version. The class may be nil.
func (k *Key) hasLifetime(class *Class, v *KeyVersion) bool {
	return class != nil && class.DataLifetime != 0 && k.ShowsWrites(v)
}

// ShowsWrites reports whether the cluster sees every write, that is, every use of the version to protect new data. It is false if data can
// be protected outside the cluster, for example with a public key or an exported copy.
func (k *Key) ShowsWrites(v *KeyVersion) bool {
	a := k.Algorithm
	publicEncryption := strings.HasSuffix(a, "-oaep") || strings.HasPrefix(a, "ml-kem-") || strings.HasPrefix(a, "ecdh-")
	exported := v.Dates != nil && !v.Dates.ExportedAt.IsZero()
	return k.Kind().DataLifetime && !publicEncryption && !exported && !v.Imported && v.State != StatePreActive
}

// lastWrite returns the time from which a version's data lifetime counts. That is when the version was replaced, or when it was last
// reported to protect new data if that is later.
func (k *Key) lastWrite(v *KeyVersion) Time {
	return max(v.ActivatedAt, v.WrittenAt, k.ReplacedAt(v.Version))
}

// ReplacedAt returns when version n was first replaced, which is when a later version was activated. It returns zero if that has not
// happened. Version n may have become the primary version again since then.
func (k *Key) ReplacedAt(n Version) Time {
	for i := int(n); i < len(k.Versions); i++ {
		if replaced := k.Versions[i].ActivatedAt; !replaced.IsZero() {
			return replaced
		}
	}
	return 0
}

// makePrimary changes the key's primary version. The caller must store the key.
//
// The former primary version records the time of the change in WrittenAt, except in an ordinary rotation. There the new version's
// ActivatedAt holds the same time, and leaving the field unset saves memory.
func (k *Key) makePrimary(x *execution, next Version) {
	was := k.VersionRecord(k.Primary)
	k.Primary = next
	if v := k.VersionRecord(next); v != nil && v.waitsToIssue() {
		k.Versions = slices.Clone(k.Versions)
		k.Versions[next-1] = v.withoutIssuingWait()
	}
	if was == nil || x.state.FeatureLevel() < FinishedLevel || k.lastWrite(was) == x.state.now {
		return
	}
	k.Versions = slices.Clone(k.Versions)
	k.Versions[was.Version-1].WrittenAt = x.state.now
}

// checkFinished refuses a command with IfFinished unless each of its versions is finished.
func (c ChangeKey) checkFinished(x *execution, k *Key, versions []Version) error {
	switch {
	case !c.IfFinished:
		return nil
	case c.Action != ActionDeactivate && c.Action != ActionDestroy:
		return invalid("only deactivate and destroy can depend on a version being finished, not %s", c.Action.Verb())
	case c.OverrideInUse:
		return invalid("a destruction cannot both override its callers and depend on the version being finished")
	}
	for _, n := range versions {
		if x.state.Schedule().Kept(k, k.VersionRecord(n)) != nil {
			return k.errKept(n)
		}
		if !x.state.Schedule().Finish(k, k.VersionRecord(n)).Reached(x.state.now) {
			return refuse(CodeState, "key %s version %d is not finished, so stored data may need it: "+
				"see who used it (conclave key dependants)", k.Name, n)
		}
	}
	return nil
}
