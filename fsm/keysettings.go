package fsm

import "cmp"

// ValidKeySettings runs those checks of a new key's settings that need no state, so that a client can refuse them before it writes anything.
func ValidKeySettings(c CreateKey) error {
	return cmp.Or(ValidKeyName(string(c.Name)), validLabels(c.Labels), validMetadata(c.Metadata), validRotation(c.RotateEvery), c.Issues.check(c, origin{}))
}
