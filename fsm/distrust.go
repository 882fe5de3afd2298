package fsm

// Distrust says why a signature or MAC of a key version may be an attacker's, or returns "" if nothing suggests that. A node then accepts
// it only from a caller who gives a reason. A version that was retired without a compromise, or is held after a restore, is not distrusted.
//
// It is not one of Permit's stops, because a node first tries such a version's public key: only a signature that matches is refused.
func (s *State) Distrust(k *Key, v *KeyVersion) string {
	switch why := s.Compromises().Describe(v); {
	case why != "":
		return why
	case v.status().suspended && v.State < StateDestroying: // no resume could end the suspension of a destroyed version
		return "the key version is suspended"
	case s.cluster.Lockdown(k) != nil:
		return "the key is suspended by a lockdown"
	}
	return ""
}

// Describe says that a version is compromised, in whatever state it is by now or under another name. It returns "" if it is not.
func (cs Compromises) Describe(v *KeyVersion) string {
	switch {
	case !v.CompromisedAt.IsZero() || v.underlying() == StateCompromised || v.State == StateDestroyedCompromised:
		return "the key version is compromised"
	// StolenTwin leaves out a destroyed version, whose public key still verifies.
	case v.StolenTwin(cs.state) || (v.State >= StateDestroying && cs.isStolen(materialHash(v.PublicKey, nil))):
		return "the same key is recorded as compromised under another name"
	}
	return ""
}
