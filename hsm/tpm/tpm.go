// Package tpm seals a small secret to a TPM 2.0, without cgo. It implements soft.Device.
//
// The secret becomes a sealed data object under the TPM's storage root key (SRK). Nothing is stored in the TPM. The object has no
// PCR policy, because one firmware update would then lock every node at once. It has no password either, because the keystore's
// PIN is a separate factor.
//
// Power cuts can trigger the TPM's dictionary attack lockout, so the object has the attribute noDA, which exempts it from the lockout. Seal
// requires the SRK to have noDA too. Unseal does not, because releases up to 0.3 sealed under any persistent SRK.
//
// The secret crosses the bus to the TPM only in encrypted sessions that are salted with the SRK. Seal trusts the SRK that it finds, and
// records that key's name in the blob that it returns. Unseal accepts no other SRK.
//
// Each call opens and closes the TPM. The package has no locks and no goroutines.
package tpm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
	"golang.org/x/crypto/cryptobyte"
)

// ErrLockable means that Seal found only a storage root key that is subject to the dictionary attack lockout.
var ErrLockable = errors.New("it lacks the attribute noDA, so a few power cuts would lock the node out")

// Errors of Unseal.
var (
	// ErrLockout means that the TPM is in its dictionary attack lockout, and temporarily refuses to use the blob's storage root key.
	ErrLockout = errors.New("the TPM is in its dictionary attack lockout, which power cuts can cause. The lockout is temporary, " +
		"and the keystore is intact: do not clear the TPM")
	// ErrOtherTPM means that the TPM does not have the storage root key under which the blob was sealed.
	ErrOtherTPM = errors.New("this is a different TPM, or it has been cleared")
	// ErrBlob means that the data passed to Unseal does not have the format that Seal produces.
	ErrBlob = errors.New("the secret was not sealed by a TPM")
)

// Device is a TPM 2.0.
type Device struct {
	// Path is a character device such as /dev/tpmrm0, or the Unix socket of a software TPM. There is no default.
	Path string
	// Lockable is an optional callback. Unseal calls it if the blob's storage root key is subject to the dictionary attack lockout, because
	// the key lacks the attribute noDA. lockedOut is true if the TPM is locked out now, in which case Unseal fails.
	Lockable func(lockedOut bool)
}

// blobTag begins every blob that Seal returns. Three fields follow, each preceded by a two-byte length: the name of the storage root key,
// the sealed object's public area, and its private area.
const blobTag = "tpm2"

var sealedData = tpm2.TPMTPublic{
	Type: tpm2.TPMAlgKeyedHash, NameAlg: tpm2.TPMAlgSHA256,
	ObjectAttributes: tpm2.TPMAObject{FixedTPM: true, FixedParent: true, UserWithAuth: true, NoDA: true},
}

// Seal returns a blob from which only this TPM can recover secret (at most 128 bytes), and a description of the TPM.
func (d Device) Seal(secret []byte) (blob []byte, name string, err error) {
	err = d.withConnection(func(t transport.TPM) (err error) {
		if name, err = describe(t); err != nil {
			return err
		}
		root, err := chooseRoot(t)
		if err != nil {
			return err
		}
		defer root.unload(t)
		created, err := tpm2.Create{
			ParentHandle: tpm2.AuthHandle{Handle: root.handle, Name: root.name, Auth: root.session(tpm2.AESEncryption(128, tpm2.EncryptIn))},
			InSensitive: tpm2.TPM2BSensitiveCreate{Sensitive: &tpm2.TPMSSensitiveCreate{
				Data: tpm2.NewTPMUSensitiveCreate(&tpm2.TPM2BSensitiveData{Buffer: secret}),
			}},
			InPublic: tpm2.New2B(sealedData),
		}.Execute(t)
		if err != nil {
			return fmt.Errorf("sealing: %w", err)
		}
		b := cryptobyte.NewBuilder([]byte(blobTag))
		for _, field := range [][]byte{root.name.Buffer, created.OutPublic.Bytes(), created.OutPrivate.Buffer} {
			b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(field) })
		}
		blob, err = b.Bytes()
		return err
	})
	return blob, name, err
}

// Unseal recovers the secret from a blob that Seal returned. The caller must wipe the secret.
func (d Device) Unseal(blob []byte) (secret []byte, err error) {
	var tag []byte
	var rootName, public, private cryptobyte.String
	s := cryptobyte.String(blob)
	parsed := s.ReadBytes(&tag, len(blobTag)) && string(tag) == blobTag &&
		s.ReadUint16LengthPrefixed(&rootName) && s.ReadUint16LengthPrefixed(&public) && s.ReadUint16LengthPrefixed(&private) && s.Empty()
	if !parsed {
		return nil, ErrBlob
	}
	err = d.withConnection(func(t transport.TPM) error {
		root, err := findRoot(t, rootName)
		if err != nil {
			return err
		}
		defer root.unload(t)
		object, err := tpm2.Load{
			ParentHandle: tpm2.NamedHandle{Handle: root.handle, Name: root.name},
			InPublic:     tpm2.BytesAs2B[tpm2.TPMTPublic](public), InPrivate: tpm2.TPM2BPrivate{Buffer: private},
		}.Execute(t)
		lockedOut := errors.Is(err, tpm2.TPMRCLockout)
		if root.isSubjectToLockout() && d.Lockable != nil {
			d.Lockable(lockedOut)
		}
		if lockedOut {
			return lockoutError(t)
		}
		if err != nil {
			return fmt.Errorf("loading the sealed object: %w", err)
		}
		defer flush(t, object.ObjectHandle)
		unsealed, err := tpm2.Unseal{ItemHandle: tpm2.AuthHandle{
			Handle: object.ObjectHandle, Name: object.Name, Auth: root.session(tpm2.AESEncryption(128, tpm2.EncryptOut)),
		}}.Execute(t)
		if err != nil {
			return fmt.Errorf("unsealing: %w", err)
		}
		secret = unsealed.OutData.Buffer
		return nil
	})
	return secret, err
}

// lockoutError returns ErrLockout, with advice on how to end the lockout.
func lockoutError(t transport.TPM) error {
	const reset = "end the lockout with: tpm2_dictionarylockout --clear-lockout"
	reply, err := tpm2.GetCapability{
		Capability: tpm2.TPMCapTPMProperties, Property: uint32(tpm2.TPMPTLockoutInterval), PropertyCount: 1,
	}.Execute(t)
	if err == nil {
		if p, err := reply.CapabilityData.Data.TPMProperties(); err == nil && len(p.TPMProperty) == 1 {
			interval := time.Duration(p.TPMProperty[0].Value) * time.Second
			return fmt.Errorf("%w. Leave the machine on, because the TPM forgets one failure every %s, or %s", ErrLockout, interval, reset)
		}
	}
	return fmt.Errorf("%w. Leave the machine on and wait, or %s", ErrLockout, reset)
}

// describe returns a readable name for the TPM, made of its manufacturer and vendor strings. The TPM reports these strings as five
// consecutive properties of four characters each.
func describe(t transport.TPM) (string, error) {
	reply, err := tpm2.GetCapability{
		Capability: tpm2.TPMCapTPMProperties, Property: uint32(tpm2.TPMPTManufacturer), PropertyCount: 5,
	}.Execute(t)
	if err != nil {
		return "", fmt.Errorf("reading its TPM 2.0 properties: %w", err)
	}
	properties, err := reply.CapabilityData.Data.TPMProperties()
	if err != nil {
		return "", err
	}
	var text []byte
	for _, p := range properties.TPMProperty {
		text = binary.BigEndian.AppendUint32(text, p.Value)
		if p.Property == tpm2.TPMPTManufacturer {
			text = append(text, ' ')
		}
	}
	words := strings.FieldsFunc(string(text), func(r rune) bool { return r <= ' ' })
	return "TPM 2.0 (" + strings.Join(words, " ") + ")", nil
}
