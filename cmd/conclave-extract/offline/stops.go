package offline

import (
	"crypto/sha256"
	"slices"
	"strings"
)

// clusterRecord has what stops keys without changing their records.
type clusterRecord struct {
	Hold      *hold      `cbor:"11,keyasint"`
	Lockdowns []lockdown `cbor:"24,keyasint"`
}

// hold blocks keys after a restore, until an administrator releases them.
type hold struct {
	Index   uint64   `cbor:"1,keyasint"`
	Since   int64    `cbor:"2,keyasint"`
	Classes []string `cbor:"3,keyasint"` // those that are released
	Labels  []Label  `cbor:"4,keyasint"` // likewise
	Named   bool     `cbor:"5,keyasint"` // only the keys that were held by name are left
}

func (h *hold) holds(k *Key) bool {
	if h == nil {
		return false
	}
	released := h.Named || k.ReleasedAt > h.Index || slices.Contains(h.Classes, k.Class) ||
		slices.ContainsFunc(k.Labels, func(l Label) bool { return slices.Contains(h.Labels, l) })
	return k.HeldAt > k.ReleasedAt || (k.CreatedAt < h.Since && !released)
}

type lockdown struct {
	Selector struct {
		Class string `cbor:"1,keyasint"`
		Label Label  `cbor:"2,keyasint"`
		Owner string `cbor:"3,keyasint"`
	} `cbor:"1,keyasint"`
}

// locks compares people's names more loosely than the cluster does, so in doubt a key counts as locked.
func (l lockdown) locks(k *Key) bool {
	s := l.Selector
	switch {
	case s.Class != "":
		return k.Class == s.Class
	case s.Owner != "":
		return strings.HasSuffix(strings.ToLower("/"+k.Owner), strings.ToLower("/"+s.Owner))
	}
	isSelected := func(user string) bool { return strings.EqualFold(strings.TrimSpace(user), s.Label.Value) }
	return slices.ContainsFunc(k.Labels, func(has Label) bool {
		listsUser := has.Name == "users" && s.Label.Name == has.Name && slices.ContainsFunc(strings.Split(has.Value, ","), isSelected)
		return has == s.Label || listsUser
	})
}

// Stops tells which versions the cluster no longer used, or did not use yet.
type Stops struct {
	cluster     clusterRecord
	compromised map[string]bool // hashes of material
}

// Stops collects what can stop a version from outside its own record.
func (s *State) Stops() Stops {
	stops := Stops{s.cluster, map[string]bool{}}
	for _, k := range s.keys {
		for _, v := range k.Versions {
			if v.Tainted == nil || k.PublicOnly { // a report about a partner's public key stops no other key
				continue
			}
			for _, hash := range append(slices.Clip(v.Aliases), v.Tainted) {
				stops.compromised[string(hash)] = true
			}
		}
	}
	return stops
}

// OfKey returns what stopped the whole key, as words that follow "it is", or "".
func (s Stops) OfKey(k *Key) string {
	switch {
	case slices.ContainsFunc(s.cluster.Lockdowns, func(l lockdown) bool { return l.locks(k) }):
		return "under a lockdown"
	case s.cluster.Hold.holds(k):
		return "held after a restore"
	}
	return ""
}

// OfVersion returns what stopped a version, as words that follow "it is". It returns "" if the version still decrypted or verified
// for an ordinary caller. A version that was moved in and never proved is pre-active.
func (s Stops) OfVersion(k *Key, v Version) string {
	decrypts := strings.HasPrefix(k.Algorithm, "aes-") || strings.HasSuffix(k.Algorithm, "-oaep")
	switch state := v.StateName(); {
	case state != "active" && state != "deactivated":
		return state
	case v.Suspension != nil:
		return "suspended"
	case v.Dates.ProcessingEndedAt != 0 && decrypts:
		return "past its recipient period"
	case slices.ContainsFunc(v.materialHashes(), func(hash []byte) bool { return s.compromised[string(hash)] }):
		return "compromised under another name"
	}
	return ""
}

func (v Version) materialHashes() [][]byte {
	material := v.PublicKey
	if len(material) == 0 {
		material = v.Wrapped
	}
	hash := sha256.Sum256(material)
	return append(slices.Clip(v.Aliases), hash[:])
}

// StoppedBy returns the index of the command that stopped the version. Versions with the same index were stopped together.
func (v Version) StoppedBy() uint64 {
	if v.Suspension != nil && v.StateName() == "deactivated" {
		return v.Suspension.Index
	}
	return v.ChangedIndex
}
