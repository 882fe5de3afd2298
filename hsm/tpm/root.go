package tpm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
)

// These are the handles of persistent storage root keys (SRKs). The first is the conventional handle, which all programs on a machine
// share. The second is for machines whose shared SRK lacks noDA, because replacing that key would destroy what is sealed under it.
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

// newRoot computes the key's name instead of trusting the TPM's answer, so that the name authenticates the key that salts the sessions.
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

// derivedRoot derives the standard P-256 SRK from the owner seed. The result is the same until the TPM is cleared.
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

// lockable reports whether the dictionary attack lockout applies to the key. A TPM counts each power cut after a use of such a key as a
// wrong password, even if the key has no password.
func (r rootKey) lockable() bool { return !r.public.ObjectAttributes.NoDA }

// chooseRoot returns the SRK to seal under, which is never lockable. It prefers the derived key, because another program
// may replace a persistent key.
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
		if !persistent.lockable() {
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

// session returns a session for one command. The salt hides the session key from anyone who listens on the bus.
func (r rootKey) session(encryption tpm2.AuthOption) tpm2.Session {
	const nonceSize = 16
	return tpm2.HMAC(tpm2.TPMAlgSHA256, nonceSize, tpm2.Salted(r.handle, r.public), encryption)
}

func (r rootKey) unload(t transport.TPM) {
	if !slices.Contains(persistentSRKs, r.handle) {
		flush(t, r.handle)
	}
}
