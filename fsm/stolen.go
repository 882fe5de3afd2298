package fsm

import (
	"crypto/sha256"
	"slices"
	"strings"
	"time"
)

// A theft is reported of one key, but it is the material that was stolen. That may be here under other names too (twins), or be the key of a client or of an
// authority above him. One rule covers all of these: material whose secret half was reported protects nothing and proves nothing, also after its destruction.
// Whoever could store the secret half here knows it, so his word counts. Anybody can store a public half and report it: that stops only imports and exports.

// reports counts the compromised versions that have one material.
type reports struct {
	secret int // with the secret half
	public int // of partners' keys
}

// report counts (1) or forgets (-1) a compromised version of k by one of its hashes.
func (k *Key) report(s *State, hash []byte, by int) {
	n, _ := s.tainted.Get(string(hash))
	if k.PublicOnly {
		n.public += by
	} else {
		n.secret += by
	}
	if n == (reports{}) {
		s.tainted.Delete(string(hash))
	} else {
		s.tainted.Set(string(hash), n)
	}
}

// LatestReports describes the last second in which a private key was reported as compromised. CRLs take their time and number from
// it. No command reads it.
type LatestReports struct {
	Second   Time // zero if there is no report
	Versions int  // how many were reported in that second
}

// count adds (1) or removes (-1) a compromised version of k. A report is never withdrawn, so Second need not go back.
func (l *LatestReports) count(k *Key, at Time, by int) {
	// Only the algorithm shows that a destroyed version was a key pair.
	if k.PublicOnly || strings.HasPrefix(k.Algorithm, "aes-") || strings.HasPrefix(k.Algorithm, "hmac-") {
		return
	}
	switch second := TimeOf(at.Time().Truncate(time.Second)); {
	case second.After(l.Second):
		*l = LatestReports{Second: second, Versions: by}
	case second == l.Second:
		l.Versions += by
	}
}

func (m Material) validAlias() error {
	if len(m.Alias) > 0 && (len(m.Alias) != sha256.Size || len(m.PublicKey) > 0) {
		return invalid("only a secret key can have an alias, which must be a SHA-256 hash")
	}
	return nil
}

func (m Material) aliases() [][]byte {
	if len(m.Alias) == 0 {
		return nil
	}
	return [][]byte{m.Alias}
}

// aliasesAfterRewrap keeps the present hash of a secret that may have twins. Else a new master would put a stopped twin back into use.
func (k *Key) aliasesAfterRewrap(s *State, v KeyVersion) [][]byte {
	if len(v.PublicKey) > 0 || !k.knownElsewhere(v.Version) && len(v.Tainted) == 0 && !v.StolenTwin(s) {
		return v.Aliases
	}
	return append(slices.Clip(v.Aliases), materialHash(nil, v.Blob))
}

// twinOf reports whether one of a version's hashes is reported, although the version itself is neither compromised nor destroyed.
func (v *KeyVersion) twinOf(reported func(hash []byte) bool) bool {
	return v.underlying() <= StateDeactivated && (reported(materialHash(v.PublicKey, v.Blob)) || slices.ContainsFunc(v.Aliases, reported))
}

// materialHash is the same for the same key under any name: the hash of its public half, or else of its wrapped form, which RFC 5649 makes the same each time.
// It is nil if neither is left.
func materialHash(public, blob []byte) []byte {
	if len(public) == 0 {
		public = blob
	}
	if len(public) == 0 {
		return nil
	}
	sum := sha256.Sum256(public)
	return sum[:]
}

// Compromises is the view of the key material that is recorded as compromised.
type Compromises struct{ state *State }

// Compromises returns the view of compromised key material.
func (s *State) Compromises() Compromises { return Compromises{s} }

// Any reports whether any material is recorded as compromised. Hot paths ask it before they hash a key.
func (cs Compromises) Any() bool { return cs.state.tainted.Len() > 0 || cs.state.lostTaints.Len() > 0 }

// Reported reports whether a public key was recorded as compromised, also as a partner's key. That is enough for a warning.
// To refuse somebody, ask Stolen.
func (cs Compromises) Reported(key Fingerprint) bool { return cs.isTainted(key[:]) }

// Stolen reports whether a public key is that of a compromised version whose private half was here.
func (cs Compromises) Stolen(key Fingerprint) bool {
	return cs.Any() && cs.isStolen(key[:])
}

// Latest returns the latest reports that can have made Stolen true. It omits versions that a restore has lost.
func (cs Compromises) Latest() LatestReports { return cs.state.latestReports }

func (cs Compromises) isTainted(hash []byte) bool {
	_, known := cs.state.tainted.Get(string(hash))
	_, lost := cs.state.lostTaints.Get(string(hash))
	return known || lost
}

func (cs Compromises) isStolen(hash []byte) bool {
	n, _ := cs.state.tainted.Get(string(hash))
	t, lost := cs.state.lostTaints.Get(string(hash))
	return n.secret > 0 || lost && !t.Partner
}

// untainted refuses a key from elsewhere that is compromised here, under whatever name: an old file would bring it back.
func (x *execution) untainted(m Material) error {
	switch hash := materialHash(m.PublicKey, m.Blob); {
	case x.state.Compromises().isStolen(hash) || x.state.Compromises().isStolen(m.Alias):
		return refuse(CodeState, "this key is recorded as compromised, so others may have it too: generate another key")
	case x.state.Compromises().isTainted(hash):
		return refuse(CodeState, "the public key of this key is recorded as compromised: generate another key; "+
			"that report did not block any login or any copy of the key: see conclave help stolen-key")
	}
	return nil
}

// theftReaches reports whether the theft of a version may stop more than its key. Any key pair may stand in a client's chain; a secret has twins only if it was outside.
func (k *Key) theftReaches(n Version) bool {
	return !k.PublicOnly && (len(k.Versions[n-1].PublicKey) > 0 || k.knownElsewhere(n))
}

// endRequestsOfThief ends the requests of whoever has a session for which a stolen version of k has signed.
func (k *Key) endRequestsOfThief(x *execution) {
	if x.state.changeRequests.Len() == 0 {
		return
	}
	stolen, impersonated := k.pairs(), map[string]bool{}
	for _, c := range x.state.certificates.Values() {
		if signer := c.Session().Signer; stolen[signer] && x.state.Compromises().Stolen(signer) {
			impersonated[c.Name] = true
		}
	}
	x.endRequestsOf(func(who string) bool { return impersonated[who] }, "the provider's key that signed for the requester is compromised")
}

// pairs are the fingerprints of a key's public halves.
func (k *Key) pairs() map[Fingerprint]bool {
	all := map[Fingerprint]bool{}
	for _, v := range k.Versions {
		if len(v.PublicKey) > 0 {
			all[sha256.Sum256(v.PublicKey)] = true
		}
	}
	return all
}

// restsOn reports whether a credential rests on a key that matches: its own, the one that it is bound to, or the provider's.
func (c *Certificate) restsOn(match func(Fingerprint) bool) bool {
	return match(c.Key) || c.Token != nil && (match(c.Token.Terms.ClientKey) || match(c.Token.Session.Signer))
}

// StolenTwin reports whether a version is not compromised itself, and its material is stolen under another name.
func (v *KeyVersion) StolenTwin(s *State) bool {
	return s.Compromises().Any() && v.twinOf(func(hash []byte) bool { return s.Compromises().isStolen(hash) })
}

// SamePrivateKey lists the other keys that still count and have the material of a compromised version of k. It looks at every key, if there is such a version.
func (k Key) SamePrivateKey(s *State) []KeyName {
	stolen := map[string]bool{}
	for _, v := range k.Versions {
		if len(v.Tainted) > 0 {
			for _, hash := range append(slices.Clip(v.Aliases), v.Tainted) {
				stolen[string(hash)] = true
			}
		}
	}
	if len(stolen) == 0 {
		return nil
	}
	twins := s.Compromises().twins(func(hash []byte) bool { return stolen[string(hash)] })
	return slices.DeleteFunc(twins, func(name KeyName) bool { return name == k.Name })
}

// Twins lists the keys that still count and have the material of any compromised version.
func (cs Compromises) Twins() []KeyName {
	if !cs.Any() {
		return nil
	}
	return cs.twins(func(hash []byte) bool { return cs.isTainted(hash) })
}

// twins has deactivated keys too, which still verify and decrypt, and those whose destruction can be cancelled.
// The report of a mere public half does not count against
// a key that was made here and never left: a stranger's word must not lead anybody to end an honest key.
func (cs Compromises) twins(reported func(hash []byte) bool) (names []KeyName) {
	cs.state.scanKeys(func(name KeyName, k *Key) bool {
		if slices.ContainsFunc(k.Versions, func(v KeyVersion) bool {
			return v.twinOf(reported) && (k.PublicOnly || k.knownElsewhere(v.Version) || v.StolenTwin(cs.state))
		}) {
			names = append(names, name)
		}
		return true
	})
	return names
}
