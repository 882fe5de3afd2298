//go:build linux

// Package tpmtest prepares a software TPM as an administrator or an earlier release would have, for tests.
package tpmtest

import (
	"errors"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
	"github.com/google/go-tpm/tpm2/transport/linuxudstpm"
	"golang.org/x/crypto/cryptobyte"
)

// Owned is the socket of a software TPM whose owner hierarchy has a password, once Own has run.
type Owned string

var password = []byte("owner")

func (o Owned) use(f func(transport.TPM) error) error {
	t, err := linuxudstpm.Open(string(o))
	if err != nil {
		return err
	}
	return f(t) // each command has a connection of its own
}

// Own sets the password, and stores a root key without noDA at 0x81000001, as tpm2_createprimary makes it by default.
func (o Owned) Own() error {
	return errors.Join(o.use(func(t transport.TPM) error {
		_, err := tpm2.HierarchyChangeAuth{AuthHandle: tpm2.TPMRHOwner, NewAuth: tpm2.TPM2BAuth{Buffer: password}}.Execute(t)
		return err
	}), o.AddRoot(0x81000001, false))
}

// AddRoot stores a storage root key.
func (o Owned) AddRoot(handle tpm2.TPMHandle, noDA bool) error {
	return o.use(func(t transport.TPM) error {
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

// Seal returns a blob in the format of release 0.3, under the key at 0x81000001 whatever its attributes are.
func (o Owned) Seal(secret []byte) (blob []byte, name string, err error) {
	err = o.use(func(t transport.TPM) error {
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
		if errors.Is(err, tpm2.TPMRCRetry) { // the answer to the first use of a key without noDA since the TPM started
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
