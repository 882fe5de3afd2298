package fsm

import (
	"cmp"
	"slices"
)

// admitImported requires approval from a threshold of custodians before an imported key enters a hardware-only class. Users of such a class
// trust that no copies of its keys exist. No device can attest that for an imported key, so the custodians vouch for it. No approval rule
// of the class or the cluster can replace their approval.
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

// whyOriginRefused decides whether the hardware-only class c may hold a key version that was not generated in the cluster's hardware. It
// returns the reason for a refusal, or "" if the version is allowed. An imported version needs the custodians' approval, but no field
// records that approval. None is needed, because a key that enters the class always passes admitImported. The only way around that would be
// to make the key's current class hardware-only, and this function refuses such a change.
func (c Class) whyOriginRefused(s *State, k *Key, v *KeyVersion) string {
	switch {
	case !v.Imported || s.FeatureLevel() < admissionLevel:
		return "its material was generated in an HSM token without a hardware boundary"
	case k.Class == c.Name && !s.Classes().Record(k.Class).HardwareOnly:
		return "it was imported, so it enters a hardware-only class only with the custodians' approval (conclave key set-class)"
	}
	return ""
}
