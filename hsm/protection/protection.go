// Package protection names the levels at which a node's token protects its keys.
//
// The level is part of the token's model name. The replicated state, the minutes and the compliance report already carry that name,
// so every release can read and verify them whatever the level.
package protection

import "strings"

// Level says how well a token protects its keys, in terms of what an attacker needs in addition to a copy of the node's disk.
type Level string

// These are the levels, from the weakest to the strongest.
const (
	// PINOnly is the level of a soft token whose keystore opens on any machine with the PIN alone.
	PINOnly Level = "PIN only"
	// SealedKeystore is the level of a soft token whose keystore opens only with both the PIN and a device.
	SealedKeystore Level = "sealed keystore"
	// KeysInDevice is the level of a PKCS #11 token, which does the cryptography itself. hsm.Info.HardwareSafe says whether that token is
	// hardware.
	KeysInDevice Level = "keys in device"
)

// These parts of model names are stored and later parsed, so they must never change.
const (
	softModel   = "conclave soft token"
	sealedModel = softModel + ", keystore sealed by "
)

// SoftModel returns the model name of a soft token whose keystore is sealed by device. device is empty if the keystore is not sealed.
func SoftModel(device string) string {
	if device == "" {
		return softModel
	}
	return sealedModel + device
}

// Of returns the level of a token with the given model name, or "" if the name is empty.
func Of(model string) Level {
	switch {
	case model == "":
		return ""
	case model == softModel:
		return PINOnly
	case strings.HasPrefix(model, sealedModel):
		return SealedKeystore
	}
	return KeysInDevice
}
