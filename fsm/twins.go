package fsm

import "slices"

// Twins are keys with the same material, as when one file was imported twice. A compromise is about one key, and whoever reports it may have no right to the
// others. So they work until they are reported too. An alert and warnings ask for that.

// SamePrivateKey lists the other keys that still count and have the material of a version that is compromised here. It looks at every key, if there is such a version.
func (k Key) SamePrivateKey(s *State) []KeyName {
	stolen := map[string]bool{}
	k.noteStolen(stolen)
	return slices.DeleteFunc(twinsOf(s, stolen), func(name KeyName) bool { return name == k.Name })
}

// CountStolenTwins counts such keys for all compromised versions that are not destroyed.
func CountStolenTwins(s *State) int {
	stolen := map[string]bool{}
	s.keys.Scan(func(_ KeyName, k *Key) bool {
		k.noteStolen(stolen)
		return true
	})
	return len(twinsOf(s, stolen))
}

func (k *Key) noteStolen(stolen map[string]bool) {
	for i := range k.Versions {
		if v := &k.Versions[i]; v.underlying() == StateCompromised && len(v.mark()) > 0 {
			stolen[string(v.mark())] = true
		}
	}
}

// twinsOf has deactivated keys too, which still verify and decrypt, and those whose destruction can be cancelled.
func twinsOf(s *State, stolen map[string]bool) (names []KeyName) {
	if len(stolen) == 0 {
		return nil
	}
	s.keys.Scan(func(name KeyName, k *Key) bool {
		if slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.underlying() <= StateDeactivated && stolen[string(v.mark())] }) {
			names = append(names, name)
		}
		return true
	})
	return names
}

// mark is the same for twins: the public half, or else the wrapped secret. See materialHash.
func (v *KeyVersion) mark() []byte {
	if len(v.PublicKey) > 0 {
		return v.PublicKey
	}
	return v.Blob
}
