package fsm

import (
	"cmp"
	"slices"
)

// admitImported asks for a threshold of custodians before imported material enters a hardware-only class. Users of such a class rely
// on there being no copy of a key. No device can attest that, so the custodians vouch for it. No approval rule of the class or the
// cluster replaces their approval.
func (c Class) admitImported(x *execution) error {
	if x.state.cluster.Dev {
		return nil
	}
	roster, _ := x.state.Roster()
	return x.need("class "+c.Name+" is for hardware only, but this key was made outside the cluster, where copies may exist",
		Approval{Operation: DeedOf(ImportKey{}).Approval, Quorum: cmp.Or(roster.Threshold, 1)})
}

// hasImportedSecret reports whether the key still has private or secret material that was made elsewhere.
func (k *Key) hasImportedSecret() bool {
	return !k.PublicOnly && slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.Imported && v.State < StateDestroying })
}

// whyOriginRefused returns why a hardware-only class cannot have a version that the cluster's hardware did not generate, or "" if it
// can. No field records that the custodians admitted a key. Every way into such a class passes admitImported, except making the key's
// own class hardware-only, and this function refuses that.
func (c Class) whyOriginRefused(s *State, k *Key, v *KeyVersion) string {
	switch {
	case !v.Imported || s.FeatureLevel() < admissionLevel:
		return "its material was generated in an HSM token without a hardware boundary"
	case k.Class == c.Name && !s.Classes().Record(k.Class).HardwareOnly:
		return "it was imported, so it enters a hardware-only class only with the custodians' approval (conclave key set-class)"
	}
	return ""
}
