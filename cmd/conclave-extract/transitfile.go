package main

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
)

// transitTypes has the numbers that Vault and OpenBao both store for a key's type. Each of their RSA keys both signs and decrypts.
var transitTypes = map[string]int{
	"aes-256-gcm": 0, "ecdsa-p256": 1, "ed25519": 2, "rsa-2048": 3, "rsa-4096": 4, "ecdsa-p384": 6, "ecdsa-p521": 7, "aes-128-gcm": 8,
	"rsa-3072": 9, "rsa-2048-oaep": 3, "rsa-3072-oaep": 9, "rsa-4096-oaep": 4,
}

// hmacTypes has the numbers of the type hmac. Each server would restore the other's number as a different type, without an error.
var hmacTypes = map[string]int{"openbao": 10, "vault": 11}

// plainName matches the names that Conclave gives to keys, none of which leads out of a directory.
var plainName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]*(/[A-Za-z0-9][\w.-]*)*$`)

func checkTransitForm(k *offline.Key) error {
	_, hasType := transitTypes[k.Algorithm]
	switch {
	case !slices.Contains([]string{"ordinary", "derived", "convergent", "public"}, k.Kind()):
		return errors.New("the transit format has no key of the kind " + k.Kind())
	case !hasType && !isHMAC(k):
		return errors.New("the transit format has no key with the algorithm " + k.Algorithm)
	case !plainName.MatchString(k.Name):
		return errors.New("its name is not valid")
	}
	return nil
}

// transitBackup is what the route backup returns, and the route restore takes, in Base64.
type transitBackup struct {
	Policy  transitPolicy `json:"policy"`
	Archive struct {
		Keys []transitVersion `json:"keys"` // from MinAvailable to Latest
	} `json:"archived_keys"`
}

type transitPolicy struct {
	Name              string                    `json:"name"`
	Type              int                       `json:"type"`
	KeySize           int                       `json:"key_size,omitzero"`
	Keys              map[uint32]transitVersion `json:"keys"` // from MinDecryption to Latest
	Derived           bool                      `json:"derived"`
	KDF               int                       `json:"kdf"`
	Convergent        bool                      `json:"convergent_encryption"`
	ConvergentVersion int                       `json:"convergent_version"`
	Exportable        bool                      `json:"exportable"`
	MinDecryption     uint32                    `json:"min_decryption_version"`
	MinEncryption     uint32                    `json:"min_encryption_version"`
	MinAvailable      uint32                    `json:"min_available_version"`
	Latest            uint32                    `json:"latest_version"`
	ArchiveMin        uint32                    `json:"archive_min_version"`
	ArchiveLatest     uint32                    `json:"archive_version"`
	AutoRotatePeriod  time.Duration             `json:"auto_rotate_period"`
	Imported          bool                      `json:"Imported"` // it forbids rotation
}

// transitVersion is a version of a key. In the archive, an empty one takes the place of a missing version.
type transitVersion struct {
	Key               []byte          `json:"key,omitempty"`
	HMACKey           []byte          `json:"hmac_key,omitempty"`
	Created           time.Time       `json:"time,omitzero"`
	CreatedUnix       int64           `json:"creation_time,omitzero"`
	X                 *big.Int        `json:"ec_x,omitzero"`
	Y                 *big.Int        `json:"ec_y,omitzero"`
	D                 *big.Int        `json:"ec_d,omitzero"`
	RSA               *rsa.PrivateKey `json:"rsa_key,omitzero"`
	RSAPublic         *rsa.PublicKey  `json:"rsa_public_key,omitzero"`
	PublicKey         string          `json:"public_key,omitzero"`
	ConvergentVersion int             `json:"convergent_version,omitzero"`
}

const (
	kdfHKDF              = 1
	convergentPerVersion = -1 // each version names its own construction
	convergentByHMAC     = 3
	transitHMACSize      = 32
	minAutoRotatePeriod  = time.Hour
	maxTransitVersions   = 1 << 20 // the archive has a slot for each number, so a wrong number could fill the memory
)

// encode returns the key's file. The server is "" if the file must suit both.
func (k *transitKey) encode(server string) ([]byte, error) {
	first, latest := k.versions[0], k.versions[len(k.versions)-1]
	p := transitPolicy{
		Name: k.name, Type: transitTypes[k.Algorithm], Keys: map[uint32]transitVersion{}, Exportable: k.exportable, Imported: k.PublicOnly,
		MinDecryption: k.minDecryption, MinEncryption: k.minEncryption, Latest: latest.Version, ArchiveLatest: latest.Version,
	}
	if first.Version > 1 { // as after a trim
		p.MinAvailable, p.ArchiveMin = first.Version, first.Version
	}
	if kind := k.Kind(); kind == "derived" || kind == "convergent" {
		p.Derived, p.KDF, p.Convergent = true, kdfHKDF, kind == "convergent"
	}
	if p.Convergent {
		p.ConvergentVersion = convergentPerVersion
	}
	hasHMACType := isHMAC(k.Key) && server != ""
	if hasHMACType {
		p.Type, p.KeySize = hmacTypes[server], len(latest.material)
	}
	if k.RotateEvery > 0 && !k.NoRotation && !k.PublicOnly {
		p.AutoRotatePeriod = max(k.RotateEvery, minAutoRotatePeriod)
	}
	ascends := slices.IsSortedFunc(k.versions, func(a, b *extractedVersion) int { return compareVersion(a, b.Version) })
	if !ascends || p.Latest > maxTransitVersions {
		return nil, errors.New("its version numbers are not valid")
	}
	backup := transitBackup{Policy: p}
	backup.Archive.Keys = make([]transitVersion, p.Latest-p.MinAvailable+1)
	for _, v := range k.versions {
		entry, err := k.encodeVersion(v, hasHMACType)
		if err != nil {
			return nil, fmt.Errorf("the material of version %d has no such form: %w", v.Version, err)
		}
		if p.Convergent {
			entry.ConvergentVersion = convergentByHMAC
		}
		if backup.Archive.Keys[v.Version-p.MinAvailable] = entry; v.Version >= p.MinDecryption {
			p.Keys[v.Version] = entry
		}
	}
	if hasHMACType || !k.IsSymmetric() {
		fillGaps(backup.Archive.Keys[first.Version-p.MinAvailable:])
	}
	text, err := json.Marshal(backup)
	return base64.StdEncoding.AppendEncode(nil, text), err
}

// fillGaps repeats the next version in each empty place of an archive, because a change of min_decryption_version can bring such a place
// into use. An empty AES key only fails, but OpenBao computes MACs with an empty HMAC key, and panics at an empty key pair.
func fillGaps(archive []transitVersion) {
	for i := len(archive) - 2; i >= 0; i-- {
		if archive[i].HMACKey == nil {
			archive[i] = archive[i+1]
		}
	}
}

func (k *transitKey) encodeVersion(v *extractedVersion, hasHMACType bool) (transitVersion, error) {
	created := time.UnixMilli(v.stored.CreatedAt).UTC()
	entry := transitVersion{Created: created, CreatedUnix: created.Unix(), HMACKey: k.movedHMAC[v.Version]}
	if entry.HMACKey == nil {
		entry.HMACKey = make([]byte, transitHMACSize)
		_, _ = rand.Read(entry.HMACKey) // it never fails
	}
	switch {
	case hasHMACType:
		entry.Key, entry.HMACKey = v.material, v.material
	case isHMAC(k.Key): // every type computes MACs, and without an AES key this one does nothing else
		entry.HMACKey = v.material
	case k.IsSymmetric():
		entry.Key = v.material
	default:
		if err := entry.setKeyPair(v.material, k.PublicOnly); err != nil {
			return entry, err
		}
	}
	return entry, nil
}

// setKeyPair takes PKCS #8, or a SubjectPublicKeyInfo if there is only a public key.
func (t *transitVersion) setKeyPair(der []byte, publicOnly bool) error {
	parse := x509.ParsePKCS8PrivateKey
	if publicOnly {
		parse = x509.ParsePKIXPublicKey
	}
	parsed, err := parse(der)
	if err != nil {
		return errors.New("it does not parse") // the library's error may quote the material
	}
	switch key := parsed.(type) {
	case *rsa.PrivateKey:
		t.RSA, parsed = key, key.Public()
	case ed25519.PrivateKey:
		t.Key, parsed = key, key.Public()
	case *ecdsa.PrivateKey:
		scalar, err := key.Bytes()
		if err != nil {
			return err
		}
		t.D, parsed = new(big.Int).SetBytes(scalar), key.Public()
	}
	switch key := parsed.(type) {
	case *rsa.PublicKey:
		t.RSAPublic = key
	case ed25519.PublicKey:
		t.PublicKey = base64.StdEncoding.EncodeToString(key)
	case *ecdsa.PublicKey:
		point, errPoint := key.Bytes()
		info, errInfo := x509.MarshalPKIXPublicKey(key)
		if err := errors.Join(errPoint, errInfo); err != nil {
			return err
		}
		size := len(point) / 2 // after a first byte, the point has its two coordinates
		t.X, t.Y = new(big.Int).SetBytes(point[1:1+size]), new(big.Int).SetBytes(point[1+size:])
		t.PublicKey = string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: info}))
	default:
		return errors.New("it has another algorithm")
	}
	return nil
}
