package fsm

import (
	"slices"
	"strings"
)

// Statement is the reason to believe that no data needs a version any more. The API shows the values.
type Statement string

// The statements.
const (
	BySignOff      Statement = "sign-off"
	ByDataLifetime Statement = "data-lifetime"
	ByExpiry       Statement = "expiry" // of the last token or certificate of an issuer's version
)

// Finish says from when no data needs a version, and by which statement. The zero value means that no statement applies.
type Finish struct {
	By Statement
	At Time
}

// Reached reports whether the version is finished at the given time.
func (f Finish) Reached(now Time) bool { return f.By != "" && !f.At.After(now) }

// Finish returns when a version is finished, if nobody intervenes. Idleness plays no part in it.
func (s Schedule) Finish(k *Key, v *KeyVersion) Finish {
	return s.finishIn(s.state.Classes().Record(k.Class), k, v)
}

func (s Schedule) finishIn(class *Class, k *Key, v *KeyVersion) Finish {
	return k.finish(class, v, s.writesRecordedSince())
}

func (s Schedule) writesRecordedSince() Time {
	return max(s.state.ledger.WritesSince, s.state.cluster.Unaccounted)
}

// finish is Schedule.Finish for a cluster that has recorded all writes since the given time.
func (k *Key) finish(class *Class, v *KeyVersion, recordedSince Time) Finish {
	if v.Version >= k.Primary || v.State >= StateDestroying || v.keptIn(class) != nil {
		return Finish{}
	}
	f := k.finishByTime(class, v, recordedSince)
	if v.SignedOff() && !f.Reached(v.SignOff.At) {
		f = Finish{BySignOff, v.SignOff.At}
	}
	return f
}

// finishByTime returns when an old version that is not kept is finished without a sign-off.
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

// hasLifetime reports whether the data lifetime of a class, which may be nil, applies to a version.
func (k *Key) hasLifetime(class *Class, v *KeyVersion) bool {
	return class != nil && class.DataLifetime != 0 && k.ShowsWrites(v)
}

// ShowsWrites reports whether the cluster sees every write with a version, because data cannot be protected with it outside the
// cluster.
func (k *Key) ShowsWrites(v *KeyVersion) bool {
	a := k.Algorithm
	publicEncryption := strings.HasSuffix(a, "-oaep") || strings.HasPrefix(a, "ml-kem-") || strings.HasPrefix(a, "ecdh-")
	exported := v.Dates != nil && !v.Dates.ExportedAt.IsZero()
	return k.Kind().DataLifetime && !publicEncryption && !exported && !v.Imported && v.State != StatePreActive
}

// lastWrite returns the later of a version's replacement and its last reported write.
func (k *Key) lastWrite(v *KeyVersion) Time {
	return max(v.ActivatedAt, v.WrittenAt, k.ReplacedAt(v.Version))
}

// ReplacedAt returns when the next version was activated, or zero. The version may have become the primary one again since.
func (k *Key) ReplacedAt(n Version) Time {
	for i := int(n); i < len(k.Versions); i++ {
		if replaced := k.Versions[i].ActivatedAt; !replaced.IsZero() {
			return replaced
		}
	}
	return 0
}

// makePrimary changes the key's primary version. The caller stores the key. An ordinary rotation stores no date of replacement,
// because the next version's activation has that date, and a key without further fields takes less memory.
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
