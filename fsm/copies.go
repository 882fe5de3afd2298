package fsm

import "slices"

// Cloud is a cloud key manager to which keys are exported.
type Cloud string

// The clouds, by the names that users type.
const (
	CloudAWS    Cloud = "aws"
	CloudAzure  Cloud = "azure"
	CloudGoogle Cloud = "google"
)

// Title is the name of the product. It is empty for an unknown cloud.
func (c Cloud) Title() string {
	return map[Cloud]string{CloudAWS: "AWS KMS", CloudAzure: "Azure Key Vault", CloudGoogle: "Google Cloud KMS"}[c]
}

const (
	// MaxCopies bounds the copies in a key's record. Beyond it the oldest copy is dropped, and only the lifecycle log still has it.
	MaxCopies = 256
	// maxCloudID is in bytes. The clouds' longest identifiers have about 250.
	maxCloudID = 320
)

// Copy records the latest export of a version to one destination. The record outlives the key, because destroying the key does not
// destroy the exported copy.
type Copy struct {
	Version     Version  `cbor:"1,keyasint,omitempty"`
	Cloud       Cloud    `cbor:"2,keyasint,omitempty"` // empty: only the recipient's public key is known
	Destination string   `cbor:"3,keyasint,omitempty"`
	Recipient   [32]byte `cbor:"4,keyasint,omitzero"` // SHA-256 of the SubjectPublicKeyInfo
	At          Time     `cbor:"5,keyasint,omitempty"`
}

// noteCopy adds a copy, or replaces the earlier copy at the same destination. Recipients are not compared for a cloud, because a
// cloud's wrapping keys change.
func (k *Key) noteCopy(c Copy) {
	all := append(slices.DeleteFunc(slices.Clone(k.Copies), func(was Copy) bool {
		return was.Version == c.Version && was.Cloud == c.Cloud && was.Destination == c.Destination &&
			(c.Cloud != "" || was.Recipient == c.Recipient)
	}), c)
	k.Copies = all[max(0, len(all)-MaxCopies):]
}
