package vault

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
)

// A ciphertext that Vault's API made can arrive by any protocol. This file converts it into the request that Vault's API would make, before
// anything is authorised, so that grants and approvals see the same use by either route. Only prefixes choose the format.

// recognise validates a ciphertext, finds its key, and decodes Vault's text form if the ciphertext has that form.
// The decoded content is a bare ciphertext, unless it begins with the key's header.
func (cr *Crypto) recognise(ctx context.Context, req guard.Request, in Ciphertext) (Ciphertext, *fsm.Key, error) {
	var bare *Bare
	if version, body, ok := vaulttext.Parse(in.Bytes); ok {
		if in.Version != 0 && in.Version != fsm.Version(version) {
			return in, nil, errOtherVersion(in.Version, fsm.Version(version))
		}
		in.Bytes, in.Version, in.text = body, fsm.Version(version), true
		bare = cmp.Or(in.Bare, in.Context.asBare())
	}
	if err := cmp.Or(in.validate(), bare.validate(nil)); err != nil { // first, so that the answer does not reveal whether the key exists
		return in, nil, err
	}
	req.Reason, req.Input = in.Reason, in.input()
	k, err := cr.record(ctx, req)
	if err == nil && bare != nil && !hasHeader(in.Bytes, k.ID) {
		in.Context, in.Bare = nil, bare
	}
	return in, k, err
}

func errOtherVersion(asked, made fsm.Version) error {
	return fmt.Errorf("%w: the request names version %d, but the ciphertext was made with version %d", control.ErrInvalid, asked, made)
}

// asBare returns what the context means for a bare ciphertext. The single pair associated_data=BASE64 stands for Vault's parameter of
// that name. Any other pair gives nil: ignoring it would let a grant on one context open every bare ciphertext.
func (c Context) asBare() *Bare {
	encoded, given := c[derivationData]
	associated, err := base64.StdEncoding.DecodeString(encoded)
	if len(c) == 0 || (len(c) == 1 && given && err == nil) {
		return &Bare{AssociatedData: associated}
	}
	return nil
}

func hasHeader(ciphertext []byte, id fsm.KeyID) bool {
	return len(ciphertext) >= headerSize && header{key: [16]byte(ciphertext[1:17])}.names(id)
}

// explain adds to a failed decryption which protocol made the ciphertext, and what that protocol binds it to.
func (c Ciphertext) explain(err error, k *fsm.Key) error {
	if !errors.Is(err, control.ErrNotVerified) {
		return err
	}
	headed := hasHeader(c.Bytes, k.ID)
	decoded, _ := base64.StdEncoding.AppendDecode(nil, c.Bytes[:min(len(c.Bytes), headerSize/3*4)]) // anything else is too short
	var origin string
	switch {
	case c.text && (headed || k.Derivation != fsm.DerivationNone):
		origin = "Vault's API made it with a context: pass that as the pair context=BASE64, and any associated data as associated_data=BASE64"
	case c.text && c.Bare == nil:
		return fmt.Errorf("%w: Vault's API made the ciphertext with another key, or bound no context to it: leave the context out",
			control.ErrNotVerified)
	case c.text:
		origin = "Vault's API made it: if it has associated data, pass that as the pair associated_data=BASE64"
	case headed && c.Bare != nil:
		origin = "Vault's API made it with a context, or Conclave's or AWS KMS's API made it and it takes no prefix"
	case vaulttext.HasPrefix(c.Bytes):
		origin = "it begins like one of Vault's API, but does not have the form vault:vVERSION:BASE64"
	case bytes.HasPrefix(c.Bytes, []byte("conclave-file/")):
		origin = "it is an encrypted file, which only conclave decrypt and the Go SDK's DecryptFile read"
	case hasHeader(decoded, k.ID):
		origin = "it is the base64 of one that Conclave's or AWS KMS's API made, so decode it first"
	default:
		return err
	}
	return fmt.Errorf("%w; %s", err, origin)
}
