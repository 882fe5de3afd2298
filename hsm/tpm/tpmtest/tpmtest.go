//go:build linux

// Package tpmtest lets tests put a software TPM into the state in which an administrator or an earlier release would have left it.
package tpmtest

import (
	"errors"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
	"github.com/google/go-tpm/tpm2/transport/linuxudstpm"
	"golang.org/x/crypto/cryptobyte"
)

// Owned is the path of a software TPM's socket. Call Own first, to give the TPM's owner hierarchy the password that AddRoot uses.
type Owned string

var password = []byte("owner")

func (o Owned) withConnection(f func(transport.TPM) error) error {
	t, err := linuxudstpm.Open(string(o))
	if err != nil {
		return err
	}
	return f(t) // t needs no Close, because it opens a new connection for each command
}

// TakeOwnership sets a password on the TPM's owner hierarchy, and stores a storage root key at 0x81000001. The key lacks the attribute
// noDA, like the keys that tpm2_createprimary makes by default.
func (o Owned) TakeOwnership() error {
	return errors.Join(o.withConnection(func(t transport.TPM) error {
		_, err := tpm2.HierarchyChangeAuth{AuthHandle: tpm2.TPMRHOwner, NewAuth: tpm2.TPM2BAuth{Buffer: password}}.Execute(t)
		return err
	}), o.AddRoot(0x81000001, false))
}

// AddRoot creates a storage root key and stores it at handle. If noDA is true, the key is exempt from the dictionary attack lockout.
func (o Owned) AddRoot(handle tpm2.TPMHandle, noDA bool) error {
	return o.withConnection(func(t transport.TPM) error {
		owner, template := tpm2.AuthHandle{Handle: tpm2.TPMRHOwner, Auth: tpm2.PasswordAuth(password)}, tpm2.ECCSRKTemplate
		template.ObjectAttributes.NoDA = noDA
		root, err := tpm2.CreatePrimary{PrimaryHandle: owner, InPublic: tpm2.New2B(template)}.Execute(t)
		if err != nil {
			return err
		}
		loaded := tpm2.NamedHandle{Handle: root.ObjectHandle, Name: root.Name}
		_, err = tpm2.EvictControl{Auth: owner, ObjectHandle: loaded, PersistentHandle: handle}.Execute(t)
		_, flushed := tpm2.FlushContext{FlushHandle: root.ObjectHandle}.Execute(t)
		return errors.Join(err, flushed)
	})
}

// Seal seals a secret as release 0.3 did. It uses the storage root key at 0x81000001, without checking that key's attributes.
func (o Owned) Seal(secret []byte) (blob []byte, name string, err error) {
	err = o.withConnection(func(t transport.TPM) error {
		root, err := tpm2.ReadPublic{ObjectHandle: tpm2.TPMHandle(0x81000001)}.Execute(t)
		if err != nil {
			return err
		}
		create := tpm2.Create{
			ParentHandle: tpm2.NamedHandle{Handle: 0x81000001, Name: root.Name},
			InSensitive: tpm2.TPM2BSensitiveCreate{Sensitive: &tpm2.TPMSSensitiveCreate{
				Data: tpm2.NewTPMUSensitiveCreate(&tpm2.TPM2BSensitiveData{Buffer: secret}),
			}},
			InPublic: tpm2.New2B(tpm2.TPMTPublic{
				Type: tpm2.TPMAlgKeyedHash, NameAlg: tpm2.TPMAlgSHA256,
				ObjectAttributes: tpm2.TPMAObject{FixedTPM: true, FixedParent: true, UserWithAuth: true, NoDA: true},
			}),
		}
		created, err := create.Execute(t)
		// After it starts, the TPM answers the first use of a key that lacks noDA with a request to retry.
		if errors.Is(err, tpm2.TPMRCRetry) {
			created, err = create.Execute(t)
		}
		if err != nil {
			return err
		}
		b := cryptobyte.NewBuilder([]byte("tpm2"))
		for _, field := range [][]byte{root.Name.Buffer, created.OutPublic.Bytes(), created.OutPrivate.Buffer} {
			b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(field) })
		}
		blob, err = b.Bytes()
		return err
	})
	return blob, "TPM 2.0 (IBM SW TPM)", err
}
