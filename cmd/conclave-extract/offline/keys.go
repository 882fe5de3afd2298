package offline

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/asn1"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Key is the part of a key's record that a reader of its data needs.
type Key struct {
	ID         string    `cbor:"1,keyasint"`
	Name       string    `cbor:"2,keyasint"`
	Algorithm  string    `cbor:"3,keyasint"`
	Versions   []Version `cbor:"11,keyasint"`
	PublicOnly bool      `cbor:"17,keyasint"`
	Issues     string    `cbor:"18,keyasint"`
	Derivation uint8     `cbor:"22,keyasint"`
	Wallet     string    `cbor:"70,keyasint"`
	Object     *Object   `cbor:"85,keyasint"`
	Tang       *struct{} `cbor:"90,keyasint"`

	// The other fields matter only to a server that takes the key over.
	Class           string        `cbor:"4,keyasint"`
	Owner           string        `cbor:"5,keyasint"`
	Labels          []Label       `cbor:"6,keyasint"`
	CreatedAt       int64         `cbor:"7,keyasint"` // milliseconds since 1970
	Primary         uint32        `cbor:"8,keyasint"`
	NeverExportable bool          `cbor:"9,keyasint"`
	RotateEvery     time.Duration `cbor:"10,keyasint"` // 0 if only the class decides
	ReleasedAt      uint64        `cbor:"15,keyasint"`
	HeldAt          uint64        `cbor:"16,keyasint"`
	NoRotation      bool          `cbor:"23,keyasint"`
	Move            struct {
		Source string `cbor:"1,keyasint"` // the same for all keys that were moved in from one key of Vault
	} `cbor:"140,keyasint"`
}

// Label is a label of a key.
type Label struct {
	Name  string `cbor:"1,keyasint"`
	Value string `cbor:"2,keyasint"`
}

// Version is a version of a key.
type Version struct {
	Number     uint32 `cbor:"1,keyasint"`
	State      uint8  `cbor:"2,keyasint"`
	Generation uint32 `cbor:"12,keyasint"`
	Exportable bool   `cbor:"13,keyasint"`
	PublicKey  []byte `cbor:"16,keyasint"` // DER SubjectPublicKeyInfo
	Wrapped    []byte `cbor:"17,keyasint"`
	MAC        []byte `cbor:"18,keyasint"`

	// The other fields matter only to a server that takes the key over.
	CreatedAt    int64  `cbor:"4,keyasint"` // milliseconds since 1970
	ChangedIndex uint64 `cbor:"7,keyasint"`
	Dates        struct {
		ProcessingEndedAt int64 `cbor:"3,keyasint"`
	} `cbor:"19,keyasint"`
	Suspension *Suspension `cbor:"21,keyasint"` // nil if there is none, or if it is the latest change
	Tainted    []byte      `cbor:"22,keyasint"` // the hash of a compromised version's material
	Aliases    [][]byte    `cbor:"24,keyasint"` // other hashes of the same material
}

// Suspension is the command that suspended a version. It outlasts a deactivation.
type Suspension struct {
	Index uint64 `cbor:"1,keyasint"`
}

// Object is a KMIP object. Its key's own material only encrypts Sealed, which is the secret that clients fetch.
type Object struct {
	Sealed     []byte      `cbor:"2,keyasint"`
	LongNonce  bool        `cbor:"3,keyasint"`
	Attributes []Attribute `cbor:"6,keyasint"`
	HiddenAt   int64       `cbor:"9,keyasint"`
	Replaces   string      `cbor:"12,keyasint"`
	Identifier string      `cbor:"31,keyasint"` // empty unless the object was imported
}

// Attribute is an attribute of a KMIP object.
type Attribute struct {
	Name  string `cbor:"1,keyasint"`
	Value []byte `cbor:"4,keyasint"`
}

// Keys returns the keys in the order of their names.
func (s *State) Keys() []*Key {
	return slices.SortedFunc(maps.Values(s.keys), func(a, b *Key) int { return cmp.Compare(a.Name, b.Name) })
}

// Kind returns the name that Conclave has for the key's kind.
func (k *Key) Kind() string {
	switch {
	case k.Wallet != "":
		return "wallet"
	case k.PublicOnly:
		return "public"
	case k.Object != nil:
		return "kmip-object"
	case k.Tang != nil && k.Algorithm == "ecdsa-p256":
		return "tang-signer"
	case k.Tang != nil:
		return "tang"
	case k.Issues == "jwt":
		return "jwt-issuer"
	case k.Issues != "":
		return k.Issues + "-ca"
	case k.Derivation == 1:
		return "derived"
	case k.Derivation == 2:
		return "convergent"
	}
	return "ordinary"
}

// IsSymmetric reports whether the key's material is raw bytes.
func (k *Key) IsSymmetric() bool {
	return strings.HasPrefix(k.Algorithm, "aes-") || strings.HasPrefix(k.Algorithm, "hmac-")
}

var stateNames = []string{
	"unknown", "pre-active", "active", "suspended", "deactivated", "compromised", "destroy-scheduled",
	"destroying", "destroyed", "destroyed-compromised",
}

// StateName returns the state that the version had when the backup or increment was written.
func (v Version) StateName() string {
	if int(v.State) >= len(stateNames) {
		return stateNames[0]
	}
	return stateNames[v.State]
}

// IsDestroyed reports whether the cluster had removed the version's material.
func (v Version) IsDestroyed() bool {
	return v.StateName() == "destroying" || strings.HasPrefix(v.StateName(), "destroyed")
}

// ErrWallet refuses a wallet's key. Its addresses also need a chain code, paths and perhaps a descriptor, so the bare key would look
// like a recovery and leave funds behind.
var ErrWallet = errors.New("it is a wallet, whose key this program does not write: use conclave wallet recover")

// Material returns a version's raw bytes if the key is symmetric, and otherwise its private key as PKCS #8 in DER.
// For a KMIP object it returns the secret that clients fetch, and for a key of the kind "public" its public key.
func (s *State) Material(k *Key, v Version) ([]byte, error) {
	switch {
	case k.Wallet != "":
		return nil, ErrWallet
	case k.PublicOnly:
		return v.PublicKey, nil
	}
	keys, err := s.keysOf(v.Generation)
	if err != nil {
		return nil, err
	}
	// Without this check, a damaged or forged record could pass one key's material off as another's.
	if !hmac.Equal(v.MAC, s.bindingMAC(keys, k, v)) {
		return nil, errors.New("its wrapped material does not belong to its record")
	}
	material, err := unwrap(keys.wrapping(v.Exportable), v.Wrapped)
	switch {
	case err != nil:
		return nil, err
	case k.Object != nil:
		return k.Object.decrypt(material)
	case k.IsSymmetric():
		return material, nil
	}
	var der asn1.RawValue // SoftHSM appends zeros, which strict parsers refuse
	if _, err := asn1.Unmarshal(material, &der); err != nil {
		return nil, errors.New("its material is not PKCS #8")
	}
	return der.FullBytes, nil
}

func (s *State) bindingMAC(keys *masterKeys, k *Key, v Version) []byte {
	exportable := "\x00"
	if v.Exportable {
		exportable = "\x01"
	}
	mac := hmac.New(sha256.New, keys.binding())
	mac.Write([]byte(field("conclave/v1/binding") + field(s.base.Cluster) + field(k.ID) + u32(v.Number) + field(k.Algorithm) +
		u32(v.Generation) + field(string(v.PublicKey)) + exportable + field(string(v.Wrapped))))
	return mac.Sum(nil)
}

func (o *Object) decrypt(key []byte) ([]byte, error) {
	nonceSize := 12
	if o.LongNonce {
		nonceSize = 16
	}
	secret, err := decryptGCM(key, o.Sealed, nonceSize, "conclave kmip object 1")
	if err != nil {
		return nil, errors.New("the secret of the KMIP object is damaged")
	}
	return secret, nil
}

func (o *Object) attributeValues(name string) (values []string) {
	for _, a := range o.Attributes {
		if a.Name == name {
			values = append(values, string(a.Value))
		}
	}
	return values
}

// ObjectNames is how clients know a KMIP object.
type ObjectNames struct {
	Identifier string `json:"identifier"`
	// Names are the object's own. A replaced object has handed its names on, and is listed with those of its latest replacement.
	Names []string `json:"names,omitempty"`
	// Version is 1 for an object that replaces none, and each replacement adds 1. MariaDB stores it in its pages. 0: unknown.
	Version uint32 `json:"version,omitempty"`
	// Hidden is set if a client had destroyed the object, or an officer had hidden it. Another object may have its name.
	Hidden bool `json:"hidden,omitempty"`
}

// Objects returns the names of the KMIP objects, by the IDs of their keys.
func (s *State) Objects() map[string]*ObjectNames {
	all, series := map[string]*ObjectNames{}, map[string][]*ObjectNames{}
	for _, k := range s.Keys() {
		if k.Object == nil {
			continue
		}
		version, first := s.objectVersion(k)
		all[k.ID] = &ObjectNames{cmp.Or(k.Object.Identifier, k.ID), k.Object.attributeValues("Name"), version, k.Object.HiddenAt != 0}
		series[first] = append(series[first], all[k.ID])
	}
	for _, objects := range series {
		latest := slices.MaxFunc(objects, func(a, b *ObjectNames) int { return cmp.Compare(a.Version, b.Version) })
		for _, o := range objects {
			if o.Names == nil {
				o.Names = latest.Names
			}
		}
	}
	return all
}

// objectVersion follows the replacements back to the first object, or to an object that has recorded its version, and also returns
// the first object's ID. Counting from the oldest object that is left would give a database the wrong key once a version is destroyed.
func (s *State) objectVersion(k *Key) (version uint32, first string) {
	for at, steps := k, uint32(0); at != nil && at.Object != nil && int(steps) < len(s.keys); steps++ {
		if at.Object.Replaces == "" {
			return 1 + steps, at.ID
		}
		for _, value := range at.Object.attributeValues("x-conclave-version") {
			// The text is "VERSION FIRST REPLACED". KMIP's ReKey copies attributes, and the last field exposes such a copy.
			if fields := strings.Fields(value); len(fields) == 3 && fields[2] == at.Object.Replaces {
				if recorded, err := strconv.ParseUint(fields[0], 10, 31); err == nil && recorded > 1 {
					return uint32(recorded) + steps, fields[1]
				}
			}
		}
		at = s.keys[at.Object.Replaces]
	}
	return 0, k.ID
}
