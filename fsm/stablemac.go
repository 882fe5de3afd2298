package fsm

import (
	"slices"
	"strings"
)

// A built-in class does not rotate an HMAC key, because applications store MACs and search by them. The index of dates lacks those
// rotations at every feature level, so no leader proposes one, no screen shows one, and a raise has nothing to rebuild. Only Apply still
// knows of them below StableMACLevel: see datesForApply.

// RotatesByClass reports whether the rotation period of class c applies to the key, other than by publishing a successor first.
func (k *Key) RotatesByClass(c *Class) bool { return k.renews() && !k.keepsMACs(c) }

// keepsMACs compares names, because a class that is only proposed has no revision yet, and so looks built in.
func (k *Key) keepsMACs(c *Class) bool {
	return strings.HasPrefix(k.Algorithm, "hmac-") && slices.ContainsFunc(builtIn[:], func(b *Class) bool { return b.Name == c.Name })
}

// MayHaveSplitMACs reports whether a built-in class may have rotated the key below StableMACLevel, so that applications have stored
// different MACs of one input. The state does not say who rotated a key, so a manual rotation counts too.
func (s Schedule) MayHaveSplitMACs(k *Key) bool {
	class := s.state.Classes().Record(k.Class)
	if class == nil || class.RotateEvery == 0 || k.RotateEvery != 0 || !k.keepsMACs(class) {
		return false
	}
	generated := func(v KeyVersion) bool { return !v.Imported && !v.ActivatedAt.IsZero() }
	return slices.ContainsFunc(k.Versions[1:], generated)
}

// datesForApply returns the key's class, and its dates by the rules of the cluster's feature level. Old log entries, and those of a
// leader that runs an earlier release, must have the same results as on the release that proposed them.
func (x *execution) datesForApply(k *Key) (*Class, []dueEntry) {
	class := x.state.Classes().Record(k.Class)
	if class == nil {
		class = new(Class)
	}
	if x.state.FeatureLevel() < StableMACLevel {
		return class, k.appendDates(nil, class, k.renews())
	}
	return class, k.duesIn(class)
}

// nextRotation is Calendar.NextRotation for Apply.
func (x *execution) nextRotation(k *Key) Time {
	return k.calendarOf(x.datesForApply(k)).NextRotation
}
