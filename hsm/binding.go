package hsm

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
)

// bindingLabel separates the binding MAC from any other use of the bind key. A new layout gets a new label.
const bindingLabel = "conclave/v1/binding"

// Limits of the names in a binding, in bytes. They keep the encoding small; both names are UUIDs or short labels.
const (
	MaxClusterID = 128
	MaxKeyID     = 128
)

// Encode returns the canonical bytes of b: the label and every field, each string preceded by its length in four bytes, so that
// no two bindings have the same encoding. All integers are big endian.
func (b Binding) Encode() []byte {
	const usual = 256 // bytes, with the blob that BindingMessage appends for a secret key
	out := appendField(make([]byte, 0, usual), []byte(bindingLabel))
	out = appendField(out, []byte(b.ClusterID))
	out = appendField(out, []byte(b.KeyID))
	out = binary.BigEndian.AppendUint32(out, b.Version)
	out = appendField(out, []byte(b.Algorithm))
	out = binary.BigEndian.AppendUint32(out, b.Generation)
	out = appendField(out, b.PublicKey)
	if b.Exportable {
		return append(out, 1)
	}
	return append(out, 0)
}

func appendField(out, field []byte) []byte {
	return append(binary.BigEndian.AppendUint32(out, uint32(len(field))), field...)
}

// BindingMessage is what the binding MAC is computed over: the encoded binding, then the blob with its length. A device that
// holds the bind key signs these bytes with HMAC-SHA-256.
func BindingMessage(b Binding, blob []byte) []byte { return appendField(b.Encode(), blob) }

// BindingMAC computes the binding MAC of blob in software.
func BindingMAC(bindKey []byte, b Binding, blob []byte) []byte {
	h := hmac.New(sha256.New, bindKey)
	h.Write(BindingMessage(b, blob))
	return h.Sum(nil)
}

// CheckBinding verifies the binding MAC of k in constant time. ErrWrappedKey.
func CheckBinding(bindKey []byte, k WrappedKey) error {
	return CheckBindingWith(hmac.New(sha256.New, bindKey), k)
}

// CheckBindingWith is CheckBinding for a caller that has a new or reset HMAC-SHA-256 with the bind key.
func CheckBindingWith(h hash.Hash, k WrappedKey) error {
	message := BindingMessage(k.Binding, k.Blob)
	h.Write(message)
	if !hmac.Equal(h.Sum(message[:0]), k.MAC) {
		return fmt.Errorf("%w: its binding", ErrWrappedKey)
	}
	return nil
}

// ValidateSubject checks what the caller of Generate chooses: cluster, key, version and algorithm. ErrInput, ErrUnsupported.
func (b Binding) ValidateSubject() error {
	switch {
	case b.ClusterID == "" || len(b.ClusterID) > MaxClusterID:
		return fmt.Errorf("%w: the cluster id has %d bytes; use 1 to %d", ErrInput, len(b.ClusterID), MaxClusterID)
	case b.KeyID == "" || len(b.KeyID) > MaxKeyID:
		return fmt.Errorf("%w: the key id has %d bytes; use 1 to %d", ErrInput, len(b.KeyID), MaxKeyID)
	case b.Version == 0:
		return fmt.Errorf("%w: key version 0, they start at 1", ErrInput)
	case !b.Algorithm.Known():
		return fmt.Errorf("%w: algorithm %q", ErrUnsupported, b.Algorithm)
	}
	return nil
}

// Validate checks a complete binding: ValidateSubject, a generation, and a public key exactly where the algorithm has one.
// ErrInput, ErrUnsupported.
func (b Binding) Validate() error {
	if err := b.ValidateSubject(); err != nil {
		return err
	}
	if b.Generation == 0 {
		return fmt.Errorf("%w: master generation 0, they start at 1", ErrInput)
	}
	if !b.Algorithm.Asymmetric() {
		if len(b.PublicKey) != 0 {
			return fmt.Errorf("%w: a public key for %s", ErrInput, b.Algorithm)
		}
		return nil
	}
	_, err := ParsePublicKey(b.Algorithm, b.PublicKey)
	return err
}

// Accepts checks what the caller of Generate or Import chose for a key under this master. ErrInput, ErrUnsupported.
func (m MasterInfo) Accepts(b Binding) error {
	if err := b.ValidateSubject(); err != nil {
		return err
	}
	if b.ClusterID != m.ClusterID {
		return fmt.Errorf("%w: the key is of cluster %q, but the open master is of cluster %q", ErrInput, b.ClusterID, m.ClusterID)
	}
	return nil
}

// Wraps checks all of k that can be checked before its MAC: limits, and that it claims to be of this master. Each generation has a bind key of its own, so
// the MAC of another one cannot be checked at all; the claim is believed only to refuse. ErrWrappedKey, ErrGeneration, ErrUnsupported.
func (m MasterInfo) Wraps(k WrappedKey) error {
	if err := k.Validate(); err != nil {
		return err
	}
	switch {
	case k.Binding.Generation != m.Generation:
		return fmt.Errorf("%w: %d, open is %d", ErrGeneration, k.Binding.Generation, m.Generation)
	case k.Binding.ClusterID != m.ClusterID:
		return fmt.Errorf("%w: of another cluster", ErrWrappedKey)
	}
	return nil
}

// Validate checks the limits of k before any cryptography is done: a complete binding, a blob that key wrap can have made, a
// MAC of full length. ErrWrappedKey; ErrUnsupported for an algorithm that this release does not know.
func (k WrappedKey) Validate() error {
	if err := k.Binding.ValidateSubject(); err != nil && !k.Binding.Algorithm.Known() {
		return err
	}
	if err := k.Binding.Validate(); err != nil {
		return fmt.Errorf("%w: %v", ErrWrappedKey, err) // %v: one sentinel only, callers map it to one code
	}
	// RFC 5649 makes at least two semiblocks of eight bytes and nothing between.
	if n := len(k.Blob); n < 16 || n > MaxBlob || n%8 != 0 {
		return fmt.Errorf("%w: a blob of %d bytes", ErrWrappedKey, n)
	}
	if len(k.MAC) != sha256.Size {
		return fmt.Errorf("%w: a binding MAC of %d bytes", ErrWrappedKey, len(k.MAC))
	}
	return nil
}

// Binding names everything that a wrapped key is tied to. RFC 5649 has no associated data, and any blob can be unwrapped as
// another type; the binding MAC closes that (see Binding.Encode).
type Binding struct {
	ClusterID  string
	KeyID      string // the key's UUID
	Version    uint32 // from 1
	Algorithm  Algorithm
	Generation uint32 // of the master under which the blob was wrapped
	PublicKey  []byte // DER SubjectPublicKeyInfo; empty for secret keys
	Exportable bool   // wrapped under wrap-export and not under wrap
}

// WrappedKey is key material as it rests in the catalog: an RFC 5649 blob of the raw secret (length a multiple of 8) or of
// the PKCS#8 DER of a private key, and an HMAC-SHA-256 under the bind key over the binding and the blob. It is no secret, but
// it is checked before any device sees it.
type WrappedKey struct {
	Binding Binding
	Blob    []byte
	MAC     []byte // 32 bytes
	// Alias, of an imported secret, is the SHA-256 of the blob that it would have with the other Binding.Exportable. So a stolen secret is recognised in both forms.
	Alias []byte
}

// MaxBlob bounds a wrapped key, in bytes, before any cryptography is done. The largest wrapped PKCS#8 here (RSA-4096) needs 2384.
const MaxBlob = 4096
