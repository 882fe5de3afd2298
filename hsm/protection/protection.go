// Package protection names the levels at which a node's token protects its keys.
//
// The level is part of the token's model name. The replicated state, the minutes and the compliance report already carry that name,
// so every release can read and verify them whatever the level.
package protection

import "strings"

// Level says what an attacker needs besides a copy of a node's disk.
type Level string

// These are the levels, from the weakest to the strongest.
const (
	PINOnly        Level = "PIN only"        // the soft token; its PIN opens the keystore on any machine
	SealedKeystore Level = "sealed keystore" // the soft token; its keystore needs the PIN and a device
	KeysInDevice   Level = "keys in device"  // a PKCS #11 token does the cryptography; hsm.Info.HardwareSafe says whether it is hardware
)

// These texts are stored and parsed, so they never change.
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
