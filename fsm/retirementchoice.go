package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// This file decides which versions the retirement of a folder covers. Apply, the leader and every preview use the same function.

// These causes only say why a retirement skips a version. It also skips a version for the causes for which a range does, and for those
// that would withdraw its sign-off.
const (
	SkippedDenied       FateCause = "denied"       // the caller may not destroy the key, which only nodes can tell
	SkippedKind         FateCause = "kind"         // no schedule destroys keys of this kind: see KeyKind.AutoDestroy
	SkippedAddress      FateCause = "address"      // the version has a blockchain address, which may hold funds
	SkippedAlgorithm    FateCause = "algorithm"    // the command does not name the key's algorithm
	SkippedApprovers    FateCause = "approvers"    // the key's class needs approvals that the command did not get
	SkippedFactor       FateCause = "factor"       // the key's class needs a second factor, and the caller showed none
	SkippedTrial        FateCause = "trial"        // the key was moved from another vault, where its versions may still be in use
	SkippedPreActive    FateCause = "pre-active"   // the version was never in use, and may be activated yet
	SkippedCloudCopy    FateCause = "cloud-copy"   // a cloud key manager may have a copy
	SkippedCertificates FateCause = "certificates" // what the version has issued may still be valid
	SkippedScheduled    FateCause = "scheduled"    // its destruction is ordered already, or is planned for no later date
)

// isEncryptionAlgorithm reports whether keys of an algorithm encrypt data, or encapsulate the keys that do.
func isEncryptionAlgorithm(algorithm string) bool {
	return BoundsInvocations(algorithm) || strings.HasSuffix(algorithm, "-oaep") || strings.HasPrefix(algorithm, "ml-kem-")
}

// RetirementCovers returns the versions of a key that the retirement r would change now. It also returns those that were replaced in time
// and that it skips. A version that r has signed off already counts as covered. It does not check the caller's rights.
func (s Schedule) RetirementCovers(r Retirement, k *Key, now Time) (covered []Version, skipped []Skipped) {
	if !k.Name.isBelow(r.Order.Folder) || k.Destroyed() {
		return nil, nil
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		switch replaced := k.ReplacedAt(v.Version); {
		case r.Cancels:
			if r.recalls(k, v) {
				covered = append(covered, v.Version)
			}
		case v.Version >= k.Primary || v.State >= StateDestroying || v.CreatedAt.After(r.Since):
		case replaced.IsZero() || !replaced.Before(r.Order.ReplacedBefore):
		default:
			if why := s.whyRetirementSkips(r, k, v, now); why.Cause != "" {
				skipped = append(skipped, why)
			} else {
				covered = append(covered, v.Version)
			}
		}
	}
	return covered, skipped
}

// whyRetirementSkipsKey returns why a retirement takes no version of a key, or "".
func (s Schedule) whyRetirementSkipsKey(r Retirement, k *Key, class *Class) FateCause {
	named := slices.Contains(r.Order.Algorithms, k.Algorithm) || (len(r.Order.Algorithms) == 0 && isEncryptionAlgorithm(k.Algorithm))
	switch {
	case !k.Kind().AutoDestroy || k.Name.Own():
		return SkippedKind
	case HasAddress(k.Algorithm):
		return SkippedAddress
	case k.OnTrial():
		return SkippedTrial
	case !named:
		return SkippedAlgorithm
	case len(s.state.Approvals().unmetDestroyRules(r.Approved, k)) > 0:
		return SkippedApprovers
	case class.NeedsFactor(ActionDestroy.Deed()) && !r.Order.Caller.Factor:
		return SkippedFactor
	}
	return ""
}

// whyRetirementSkips returns why a retirement leaves out a version that was replaced in time. The result is zero if it does not.
func (s Schedule) whyRetirementSkips(r Retirement, k *Key, v *KeyVersion, now Time) Skipped {
	if v.RetiresWithFolder() && v.SignOff.Retirement == r.Index {
		return Skipped{}
	}
	class := s.state.Classes().Record(k.Class)
	if cause := s.whyRetirementSkipsKey(r, k, class); cause != "" {
		return Skipped{Version: v.Version, Cause: cause}
	}
	if evidence := cmp.Or(s.skipReason(k, v), s.contradiction(r, k, v)); evidence.Cause != "" {
		return evidence
	}
	skip := func(cause FateCause, at Time) Skipped { return Skipped{v.Version, cause, at} }
	switch {
	case v.State == StatePreActive:
		return skip(SkippedPreActive, 0)
	case k.mayBeInCloud(v):
		return skip(SkippedCloudCopy, v.Dates.ExportedAt)
	case k.Issues != "" && (v.IssuedUntil.IsZero() || v.IssuedUntil.After(now)):
		return skip(SkippedCertificates, v.IssuedUntil)
	case !k.mayRetire(class, v):
		return skip(SkippedScheduled, s.DestructionDate(v))
	case v.RetiresWithFolder() && !v.SignOff.DestroyFrom.After(r.Order.DestroyFrom): // whatever delays that date would delay this one
		return skip(SkippedScheduled, v.SignOff.DestroyFrom)
	}
	// A retirement must not put off an erasure that is planned already.
	if at := k.earliestRetirement(class, v); !at.IsZero() {
		planned := s.step(k, class, DueRetire, v.Version, at).Until
		if !planned.IsZero() && !planned.After(r.waitFrom(class, now)) {
			return skip(SkippedScheduled, planned.Add(v.retirementWait(class, planned)))
		}
	}
	return Skipped{}
}

// contradiction returns what has happened to a version that the retirement's statement does not account for. The result is zero if nothing
// has. A standing sign-off has accounted for everything before it.
func (s Schedule) contradiction(r Retirement, k *Key, v *KeyVersion) Skipped {
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	was := cmp.Or(v.SignOff, new(SignOffRecord))
	switch {
	case use.LastUsed.After(r.Since):
		return Skipped{v.Version, BecauseUsed, use.LastUsed}
	case use.LastAsked.After(r.Since):
		return Skipped{v.Version, BecauseAsked, use.LastAsked}
	case v.SignedOff():
	case v.WrittenAt.After(r.Order.ReplacedBefore):
		return Skipped{v.Version, BecauseWritten, v.WrittenAt}
	case was.WithdrawnAt.After(r.Order.ReplacedBefore) && was.WithdrawnFor != BecauseRestored && was.WithdrawnFor != BecauseRecalled:
		return Skipped{v.Version, was.WithdrawnFor, was.WithdrawnAt}
	}
	return Skipped{}
}

// waitFrom returns the earliest time at which the waiting period begins for a version that the retirement signs off now.
func (r Retirement) waitFrom(class *Class, now Time) Time {
	return max(r.Order.DestroyFrom.Add(-class.MinDestroyWait), now)
}

// FatesAfterRetirement previews a retirement. It returns the fate of each of the key's versions, in the order of Key.Versions, if the
// retirement signed off the covered ones now.
func (s Schedule) FatesAfterRetirement(r Retirement, k *Key, covered []Version, now Time) []Fate {
	signed := *k
	signed.Versions = slices.Clone(k.Versions)
	for _, n := range covered {
		if v := &signed.Versions[n-1]; !v.RetiresWithFolder() || v.SignOff.Retirement != r.Index {
			v.signOffWithFolder(r, s.state.Classes().Record(k.Class), now)
		}
	}
	return s.Fates(&signed, now)
}
