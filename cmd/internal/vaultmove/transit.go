package vaultmove

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/kind"
)

// vaultKey is Vault's description of a key.
type vaultKey struct {
	Type              string `json:"type"`
	Size              int    `json:"key_size"` // of the type hmac, in bytes
	Latest            uint32 `json:"latest_version"`
	MinAvailable      uint32 `json:"min_available_version"` // lower versions are trimmed
	MinDecryption     uint32 `json:"min_decryption_version"`
	MinEncryption     uint32 `json:"min_encryption_version"` // it applies to signatures and MACs too
	Derived           bool   `json:"derived"`
	KDF               string `json:"kdf"`
	Convergent        bool   `json:"convergent_encryption"`
	ConvergentVersion int    `json:"convergent_encryption_version"`
	Exportable        bool   `json:"exportable"`
	Imported          bool   `json:"imported_key"`
	SoftDeleted       bool   `json:"soft_deleted"`
	RotatesEvery      int64  `json:"auto_rotate_period"` // in seconds; 0: never

	name       string
	id         string            // see Source.keyID
	publicKeys map[uint32][]byte // DER, of the versions from MinDecryption on
	certified  bool              // a version has a certificate chain
	publicOnly bool              // a version is known to lack its private key
}

func (k *vaultKey) isRSA() bool { return strings.HasPrefix(k.Type, "rsa-") }

// path returns the path of an operation on the key.
func (k *vaultKey) path(operation string) string { return operation + "/" + url.PathEscape(k.name) }

// names lists the mount's keys in order. OpenBao's policies can cut a list short without saying so, so it asks for what follows until
// nothing is new. Vault ignores that parameter.
func (s *Source) names(ctx context.Context) ([]string, error) {
	names := map[string]bool{}
	for query := "keys?list=true"; ; {
		var page struct{ Keys []string }
		err := s.transit(ctx, http.MethodGet, query, nil, &page)
		switch notFound := kind.Of(err) == kind.NotFound; {
		case notFound && says(err, ""): // an empty mount gives no message
			return nil, kind.New(kind.NotFound, err.Error(), map[string]string{kind.MetaTry: "vault secrets list"})
		case err != nil && !notFound:
			return nil, err
		}
		known := len(names)
		for _, name := range page.Keys {
			names[name] = true
		}
		if len(names) == known {
			return slices.Sorted(maps.Keys(names)), nil
		}
		query = "keys?list=true&after=" + url.QueryEscape(slices.Max(page.Keys))
	}
}

func (s *Source) readKey(ctx context.Context, name string) (*vaultKey, error) {
	var description json.RawMessage
	if err := s.transit(ctx, http.MethodGet, "keys/"+url.PathEscape(name), nil, &description); err != nil {
		return nil, err
	}
	k, err := parseKey(description)
	if err != nil {
		return nil, fmt.Errorf("%s does not describe %s as a transit key: %w", s, name, err)
	}
	k.name, k.id = name, s.keyID(name)
	return k, nil
}

// parseKey returns a key for which 1 ≤ MinAvailable ≤ MinDecryption ≤ Latest.
func parseKey(description []byte) (*vaultKey, error) {
	var read struct {
		vaultKey
		Keys map[uint32]json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(description, &read); err != nil {
		return nil, err
	}
	k := new(read.vaultKey)
	k.MinAvailable = max(k.MinAvailable, 1)
	k.MinDecryption = max(k.MinDecryption, k.MinAvailable)
	if k.Type == "" || k.Latest < max(k.MinDecryption, k.MinEncryption) {
		return nil, errors.New("it has no type, or its version numbers are out of range")
	}
	k.publicKeys = map[uint32][]byte{}
	for version, entry := range read.Keys {
		var pair struct {
			PublicKey string `json:"public_key"`
			Chain     string `json:"certificate_chain"`
		}
		if json.Unmarshal(entry, &pair) != nil { // the entry of a secret key is its date
			continue
		}
		k.certified = k.certified || pair.Chain != ""
		if block, _ := pem.Decode([]byte(pair.PublicKey)); block != nil {
			k.publicKeys[version] = block.Bytes
		} else if point, _ := base64.StdEncoding.DecodeString(pair.PublicKey); len(point) == ed25519.PublicKeySize {
			k.publicKeys[version], _ = x509.MarshalPKIXPublicKey(ed25519.PublicKey(point)) // it cannot fail for this type
		}
	}
	return k, nil
}

// sample is what both sides encrypt, sign or authenticate in a proof.
var sample = []byte(fsm.MoveSample)

// vaultHashes has Vault's name for the hash that an algorithm uses in a proof, unless that is sha2-256.
var vaultHashes = map[hsm.Algorithm]string{
	hsm.ECDSAP384: "sha2-384", hsm.ECDSAP521: "sha2-512", hsm.HMACSHA384: "sha2-384", hsm.HMACSHA512: "sha2-512",
}

func hashOf(alg hsm.Algorithm) string { return cmp.Or(vaultHashes[alg], defaultHash) }

// operations are the routes by which Vault makes and checks an answer, and the name of the answer in their bodies.
type operations struct{ make, check, answer string }

func operationsOf(alg hsm.Algorithm) operations {
	switch alg.Family() {
	case hsm.FamilySign:
		return operations{"sign", "verify", "signature"}
	case hsm.FamilyMAC:
		return operations{"hmac", "verify", "hmac"}
	default:
		return operations{"encrypt", "decrypt", "ciphertext"}
	}
}

// sampleFields are the parameters that making and checking an answer have in common.
func sampleFields(k *vaultKey, alg hsm.Algorithm) fields {
	switch {
	case alg.Family() == hsm.FamilyMAC: // OpenBao's hmac reads only the first name, and its verify only the second
		return fields{"input": sample, "algorithm": hashOf(alg), "hash_algorithm": hashOf(alg)}
	case alg.Family() == hsm.FamilySign && k.isRSA():
		return fields{"input": sample, "hash_algorithm": hashOf(alg), "signature_algorithm": "pkcs1v15"}
	case alg.Family() == hsm.FamilySign:
		return fields{"input": sample, "hash_algorithm": hashOf(alg)}
	case k.Derived:
		return fields{"context": sample}
	}
	return fields{}
}

// answer has a version encrypt, sign or authenticate the sample, as the algorithm does.
func (s *Source) answer(ctx context.Context, k *vaultKey, alg hsm.Algorithm, version uint32) ([]byte, error) {
	ops, body := operationsOf(alg), sampleFields(k, alg)
	if body["key_version"] = version; ops.make == "encrypt" {
		body["plaintext"] = sample
	}
	var made struct{ Ciphertext, Signature, HMAC string }
	if err := s.transit(ctx, http.MethodPost, k.path(ops.make), body, &made); err != nil {
		return nil, err
	}
	used, answer, _ := vaulttext.Parse([]byte(made.Ciphertext + made.Signature + made.HMAC))
	if used != version || len(answer) == 0 {
		return nil, fmt.Errorf("the reply to %s has no %s of version %d", k.path(ops.make), ops.answer, version)
	}
	return answer, nil
}

// accepts reports whether an answer in Vault's text form decrypts to the sample, or verifies. It returns false only if Vault says that the
// answer is wrong, and an error in every other case.
func (s *Source) accepts(ctx context.Context, k *vaultKey, alg hsm.Algorithm, answer string) (bool, error) {
	ops, body := operationsOf(alg), sampleFields(k, alg)
	body[ops.answer] = answer
	var checked struct {
		Plaintext []byte
		Valid     *bool
	}
	switch err := s.transit(ctx, http.MethodPost, k.path(ops.check), body, &checked); {
	case says(err, "message authentication failed"):
		return false, nil
	case err != nil:
		return false, err
	case checked.Valid != nil:
		return *checked.Valid, nil
	case checked.Plaintext != nil:
		return bytes.Equal(checked.Plaintext, sample), nil
	}
	return false, fmt.Errorf("the reply to %s has no result", k.path(ops.check))
}

// lacksPrivateKey reports whether Vault has only the public key of a version. Its description does not say so, but signing does.
func (s *Source) lacksPrivateKey(ctx context.Context, k *vaultKey) bool {
	if !k.Imported || len(k.publicKeys) == 0 || k.SoftDeleted || unsupported(k) != "" {
		return false
	}
	for version := k.Latest; version >= max(k.MinDecryption, k.MinEncryption); version-- {
		if _, err := s.answer(ctx, k, hsm.Algorithm(k.Type), version); err != nil {
			return says(err, "does not contain a private part") // any other cause shows again when the key is moved
		}
	}
	return false
}

// setExportable makes the one change in the source that cannot be undone.
func (s *Source) setExportable(ctx context.Context, k *vaultKey) error {
	return s.transit(ctx, http.MethodPost, k.path("keys")+"/config", fields{"exportable": true}, nil)
}

// export returns a version's entry in the reply of export or byok-export.
func (s *Source) export(ctx context.Context, route string, k *vaultKey, version uint32, query string) ([]byte, error) {
	var exported struct{ Keys map[uint32][]byte }
	if err := s.transit(ctx, http.MethodGet, fmt.Sprintf("%s/%d%s", k.path(route), version, query), nil, &exported); err != nil {
		return nil, err
	}
	if len(exported.Keys[version]) == 0 {
		return nil, fmt.Errorf("the reply to %s has no material for version %d", k.path(route), version)
	}
	return exported.Keys[version], nil
}

// missingCapabilities returns those of the wanted capabilities, by path below the mount, that the token lacks. It returns none if Vault's
// answer is unusable, as it is for a token without the default policy.
func (s *Source) missingCapabilities(ctx context.Context, k *vaultKey, wanted map[string]string) (missing []string) {
	known := s.mount + "/" + k.path("keys") // the token has just read it
	paths := []string{known}
	for below := range wanted {
		paths = append(paths, s.mount+"/"+below)
	}
	var reply struct{ Data map[string][]string }
	has := func(path, capability string) bool {
		return slices.Contains(reply.Data[path], capability) || slices.Contains(reply.Data[path], "root")
	}
	if s.call(ctx, http.MethodPost, "sys/capabilities-self", fields{"paths": paths}, &reply) != nil || !has(known, "read") {
		return nil
	}
	for _, below := range slices.Sorted(maps.Keys(wanted)) {
		if !has(s.mount+"/"+below, wanted[below]) {
			missing = append(missing, wanted[below]+" on "+s.mount+"/"+below)
		}
	}
	return missing
}
