package fsm

import "slices"

// Cloud is a cloud key manager to which keys are exported.
type Cloud string

// These are the supported cloud key managers. Each value is the name that users type.
const (
	CloudAWS    Cloud = "aws"
	CloudAzure  Cloud = "azure"
	CloudGoogle Cloud = "google"
)

// Title returns the product name of the cloud's key manager, or "" for an unknown cloud.
func (c Cloud) Title() string {
	return map[Cloud]string{CloudAWS: "AWS KMS", CloudAzure: "Azure Key Vault", CloudGoogle: "Google Cloud KMS"}[c]
}

const (
	// MaxCopies is the most exports that a key's record remembers. When there are more, the oldest is dropped from the record, and remains
	// only in the lifecycle log.
	MaxCopies = 256
	// maxCloudID is the maximum length, in bytes, of a key's identifier in a cloud. The longest real identifiers have about 250 bytes.
	maxCloudID = 320
)

// Copy records the latest export of a version to one destination. The record outlives the key, because destroying the key does not
// destroy the exported copy.
type Copy struct {
	Version     Version  `cbor:"1,keyasint,omitempty"`
	Cloud       Cloud    `cbor:"2,keyasint,omitempty"` // empty if the export named only the recipient's public key
	Destination string   `cbor:"3,keyasint,omitempty"`
	Recipient   [32]byte `cbor:"4,keyasint,omitzero"` // the SHA-256 of the recipient's SubjectPublicKeyInfo
	At          Time     `cbor:"5,keyasint,omitempty"`
}

// noteCopy records an export, and replaces any earlier record for the same version and destination. For an export to a cloud, the
// recipient's public key is not part of that comparison, because clouds change their wrapping keys.
func (k *Key) noteCopy(c Copy) {
	all := append(slices.DeleteFunc(slices.Clone(k.Copies), func(was Copy) bool {
		return was.Version == c.Version && was.Cloud == c.Cloud && was.Destination == c.Destination &&
			(c.Cloud != "" || was.Recipient == c.Recipient)
	}), c)
	k.Copies = all[max(0, len(all)-MaxCopies):]
}
