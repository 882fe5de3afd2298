package aws

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Limits of the specification, in bytes and entries.
const (
	maxXKSPlaintext      = 4300
	maxXKSAssociatedData = 8192
	maxXKSMetadata       = 20
	maxFleetDetails      = 10
)

// Node is a node as a health check reports it.
type Node struct {
	ID, HSM, Software string
	Serving           bool
}

func (x *xks) health(ctx context.Context, _ *xksRequest) (any, error) {
	if _, err := x.logins.GetSelf(ctx, &vaultpb.GetSelfRequest{}); err != nil { // a revoked credential must fail the check
		return nil, err
	}
	nodes, err := x.fleet()
	if err != nil {
		return nil, err
	}
	type detail struct {
		ID     string `json:"id"`
		Model  string `json:"model"`
		Status string `json:"healthStatus"`
	}
	details := make([]detail, min(len(nodes), maxFleetDetails))
	for i := range details {
		if details[i] = (detail{nodes[i].ID, nodes[i].HSM, "UNAVAILABLE"}); nodes[i].Serving {
			details[i].Status = "ACTIVE"
		}
	}
	return struct {
		Size      int      `json:"xksProxyFleetSize"`
		Vendor    string   `json:"xksProxyVendor"`
		Model     string   `json:"xksProxyModel"`
		EKMVendor string   `json:"ekmVendor"`
		Details   []detail `json:"ekmFleetDetails"`
	}{len(nodes), "Conclave", strings.TrimSpace("Conclave " + nodes[0].Software), "Conclave", details}, nil
}

// xksUsable reports whether keys of this kind can be external keys.
func xksUsable(algorithm hsm.Algorithm, is *fsm.KeyKind) bool {
	return algorithm == hsm.AES256GCM && is.IsVisibleTo(fsm.ProtocolAWS)
}

func (x *xks) metadata(ctx context.Context, q *xksRequest) (any, error) {
	k, err := x.catalog.resolve(ctx, q.key, nil)
	if err != nil {
		return nil, err
	}
	answer := struct {
		Spec   string   `json:"keySpec"`
		Usage  []string `json:"keyUsage"`
		Status string   `json:"keyStatus"`
	}{strings.ToUpper(strings.ReplaceAll(strings.TrimSuffix(k.GetAlgorithm(), "-gcm"), "-", "_")), []string{}, "DISABLED"}
	for _, action := range []fsm.Action{fsm.OpEncrypt, fsm.OpDecrypt} {
		if xksUsable(hsm.Algorithm(k.GetAlgorithm()), fsm.KindNamed(k.GetKind())) && slices.Contains(k.GetPermitted(), string(action)) {
			answer.Usage = append(answer.Usage, strings.ToUpper(action.Verb()))
		}
	}
	if k.GetEnabled() {
		answer.Status = "ENABLED"
	}
	return answer, nil
}

// xksCiphertext is the answer to an encryption, and a part of the request to decrypt.
type xksCiphertext struct {
	Ciphertext []byte `json:"ciphertext"`
	Version    []byte `json:"ciphertextMetadata"`
	IV         []byte `json:"initializationVector"`
	Tag        []byte `json:"authenticationTag"`
	Integrity  []byte `json:"ciphertextDataIntegrityValue,omitempty"`
}

// The ciphertext metadata is a format byte and the key's version in four bytes. Amazon stores it, so it can never change.
const metadataFormat, metadataSize = 1, 5

func metadataOf(version uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{metadataFormat}, version)
}

// version is 0 if the metadata is not ours.
func (c *xksCiphertext) version() uint32 {
	if len(c.Version) != metadataSize || c.Version[0] != metadataFormat {
		return 0
	}
	return binary.BigEndian.Uint32(c.Version[1:])
}

// bare is GCM's associated data as the specification has it: the caller's and the metadata, each after its length.
func bare(associated, metadata []byte) *vaultpb.Bare {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, 3+len(associated)+len(metadata)), uint16(len(associated)))
	b = append(append(b, associated...), byte(len(metadata)))
	return &vaultpb.Bare{AssociatedData: append(b, metadata...)}
}

// validate checks what encryption and decryption share. The specification has its own error for a size beyond the supported one.
func (q *xksRequest) validate(field string, data []byte) error {
	switch {
	case q.Algorithm != "AES_GCM":
		return raise(validationError, "encryptionAlgorithm must be AES_GCM")
	case data == nil:
		return raise(validationError, "%s is missing", field)
	case len(data) > maxXKSPlaintext:
		return raise(unsupported, "%s has %d bytes; the limit is %d", field, len(data), maxXKSPlaintext)
	case len(q.AssociatedData) > maxXKSAssociatedData:
		return raise(unsupported, "additionalAuthenticatedData has %d bytes; the limit is %d", len(q.AssociatedData), maxXKSAssociatedData)
	}
	return nil
}

func (x *xks) with(ctx context.Context, q *xksRequest, action fsm.Action, do func(*key) error) error {
	return x.catalog.with(ctx, use{key: q.key, action: action, explain: explainXKS}, func(k *key) error {
		if !xksUsable(k.algorithm, k.kind) {
			return raise(invalidKeyUsage, "an external key must be an ordinary key for %s, not derived, and key %s is not", hsm.AES256GCM, k.name)
		}
		return do(k)
	})
}

func (x *xks) encrypt(ctx context.Context, q *xksRequest) (any, error) {
	if err := q.validate("plaintext", q.Plaintext); err != nil {
		return nil, err
	}
	if q.IntegrityAlgorithm != nil && *q.IntegrityAlgorithm != "SHA_256" {
		return nil, raise(validationError, "ciphertextDataIntegrityValueAlgorithm must be SHA_256")
	}
	var c *xksCiphertext
	err := x.with(ctx, q, fsm.OpEncrypt, func(k *key) (err error) {
		c, err = x.seal(ctx, k, q)
		return err
	})
	if err != nil || q.IntegrityAlgorithm == nil {
		return c, err
	}
	// The value promises that these very bytes decrypt. So they are hashed first, and then decrypted.
	sum := sha256.Sum256(slices.Concat(q.AssociatedData, c.Version, c.IV, c.Ciphertext, c.Tag))
	c.Integrity = sum[:]
	opened, err := x.open(ctx, q, c)
	defer clear(opened)
	if err == nil && subtle.ConstantTimeCompare(opened, q.Plaintext) != 1 {
		err = raise(internalError, "the ciphertext does not decrypt to the plaintext")
	}
	return c, err
}

// seal encrypts with the primary version. The associated data must name that version beforehand, so a result that races with a
// rotation is discarded. The request's deadline ends the loop, if rotations do not.
func (x *xks) seal(ctx context.Context, k *key, q *xksRequest) (*xksCiphertext, error) {
	for ctx.Err() == nil {
		metadata := metadataOf(k.primary)
		reply, err := x.crypto.Encrypt(ctx, &vaultpb.EncryptRequest{Name: k.name, Plaintext: q.Plaintext, Bare: bare(q.AssociatedData, metadata)})
		if err != nil {
			return nil, err
		}
		if reply.GetVersion() == k.primary {
			all := reply.GetCiphertext()
			tag := len(all) - hsm.TagSize
			return &xksCiphertext{IV: all[:hsm.NonceSize], Ciphertext: all[hsm.NonceSize:tag], Tag: all[tag:], Version: metadata}, nil
		}
		k.primary = reply.GetVersion()
	}
	return nil, ctx.Err()
}

func (x *xks) decrypt(ctx context.Context, q *xksRequest) (any, error) {
	switch err := q.validate("ciphertext", q.Ciphertext); {
	case err != nil:
		return nil, err
	case q.IV == nil || q.Tag == nil:
		return nil, raise(validationError, "initializationVector or authenticationTag is missing")
	case len(q.Version) > maxXKSMetadata:
		return nil, raise(validationError, "ciphertextMetadata has %d bytes; the limit is %d", len(q.Version), maxXKSMetadata)
	}
	plaintext, err := x.open(ctx, q, &q.xksCiphertext)
	if plaintext == nil {
		plaintext = []byte{} // JSON would have null
	}
	return struct {
		Plaintext []byte `json:"plaintext"`
	}{plaintext}, err
}

func (x *xks) open(ctx context.Context, q *xksRequest, c *xksCiphertext) (plaintext []byte, err error) {
	err = x.with(ctx, q, fsm.OpDecrypt, func(k *key) error {
		if c.version() == 0 || len(c.IV) != hsm.NonceSize || len(c.Tag) != hsm.TagSize {
			return raise(invalidCiphertext, "ciphertextMetadata, initializationVector or authenticationTag is not as encrypt returned it")
		}
		reply, err := x.crypto.Decrypt(ctx, &vaultpb.DecryptRequest{
			Name: k.name, Version: c.version(), Ciphertext: slices.Concat(c.IV, c.Ciphertext, c.Tag), Bare: bare(q.AssociatedData, c.Version),
		})
		plaintext = reply.GetPlaintext()
		return err
	})
	return plaintext, err
}
