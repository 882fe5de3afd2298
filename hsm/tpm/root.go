package tpm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
)

// These are the handles at which a persistent storage root key (SRK) may be stored. sharedSRK is the conventional handle, which all
// programs on a machine share. secondSRK is for machines whose shared SRK lacks noDA, the attribute that exempts a key from the dictionary
// attack lockout. The shared SRK cannot simply be replaced, because that would destroy everything that is sealed under it.
const (
	sharedSRK tpm2.TPMHandle = 0x81000001
	secondSRK tpm2.TPMHandle = 0x81000002
)

var persistentSRKs = []tpm2.TPMHandle{sharedSRK, secondSRK}

// rootKey is a storage root key that is ready for use.
type rootKey struct {
	handle tpm2.TPMHandle
	public tpm2.TPMTPublic
	name   tpm2.TPM2BName
}

// newRoot builds a rootKey from the public area that the TPM returned. It computes the key's name, a hash of that area, instead of trusting
// the name that the TPM reports. A matching name then authenticates the public key with which sessions are salted.
func newRoot(handle tpm2.TPMHandle, area tpm2.TPM2BPublic) (rootKey, error) {
	public, err := area.Contents()
	if err != nil {
		return rootKey{}, err
	}
	name, err := tpm2.ObjectName(public)
	if err != nil {
		return rootKey{}, err
	}
	return rootKey{handle: handle, public: *public, name: *name}, nil
}

// derivedRoot has the TPM derive the standard P-256 storage root key from its owner seed. It gets the same key until the TPM is cleared.
func derivedRoot(t transport.TPM) (rootKey, error) {
	created, err := tpm2.CreatePrimary{PrimaryHandle: tpm2.TPMRHOwner, InPublic: tpm2.New2B(tpm2.ECCSRKTemplate)}.Execute(t)
	if errors.Is(err, tpm2.TPMRCBadAuth) {
		return rootKey{}, fmt.Errorf("its owner hierarchy has a password, so the storage root key must be at %#x or %#x: %w",
			sharedSRK, secondSRK, err)
	}
	if err != nil {
		return rootKey{}, fmt.Errorf("creating the storage root key: %w", err)
	}
	return newRoot(created.ObjectHandle, created.OutPublic)
}

func persistentRoot(t transport.TPM, handle tpm2.TPMHandle) (rootKey, error) {
	read, err := tpm2.ReadPublic{ObjectHandle: handle}.Execute(t)
	if err != nil {
		return rootKey{}, err
	}
	return newRoot(handle, read.OutPublic)
}

// isSubjectToLockout reports whether the dictionary attack lockout applies to the key. A TPM counts each power cut after a use of such a
// key as a wrong password, even if the key has no password.
func (r rootKey) isSubjectToLockout() bool { return !r.public.ObjectAttributes.NoDA }

// chooseRoot returns the storage root key under which to seal a secret. It never returns a key that is subject to the dictionary attack
// lockout. It prefers the key derived from the owner seed, because another program may replace a persistent key.
func chooseRoot(t transport.TPM) (rootKey, error) {
	root, err := derivedRoot(t)
	if !errors.Is(err, tpm2.TPMRCBadAuth) {
		return root, err
	}
	for _, handle := range persistentSRKs {
		persistent, missing := persistentRoot(t, handle)
		if use := persistent.public.ObjectAttributes; missing != nil || !use.Restricted || !use.Decrypt {
			continue
		}
		if !persistent.isSubjectToLockout() {
			return persistent, nil
		}
		err = fmt.Errorf("the storage root key at %#x: %w; create one with noDA at %#x or %#x (conclave help sealed-keystore)",
			handle, ErrLockable, sharedSRK, secondSRK)
	}
	return rootKey{}, err
}

// findRoot returns the SRK with the given name, or ErrOtherTPM.
func findRoot(t transport.TPM, name []byte) (rootKey, error) {
	for _, handle := range persistentSRKs {
		if root, err := persistentRoot(t, handle); err == nil && bytes.Equal(root.name.Buffer, name) {
			return root, nil
		}
	}
	root, err := derivedRoot(t)
	if err == nil && !bytes.Equal(root.name.Buffer, name) {
		root.unload(t)
		return rootKey{}, ErrOtherTPM
	}
	return root, err
}

// session returns an encrypted session for one TPM command. The session is salted with the root key, so that an attacker who listens on the
// bus to the TPM cannot learn the session key.
func (r rootKey) session(encryption tpm2.AuthOption) tpm2.Session {
	const nonceSize = 16
	return tpm2.HMAC(tpm2.TPMAlgSHA256, nonceSize, tpm2.Salted(r.handle, r.public), encryption)
}

func (r rootKey) unload(t transport.TPM) {
	if !slices.Contains(persistentSRKs, r.handle) {
		flush(t, r.handle)
	}
}
