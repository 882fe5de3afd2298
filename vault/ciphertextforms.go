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

// A client can send a ciphertext from Vault's API for decryption through any protocol. This file converts such a request into the request
// that Vault's API would have made. The conversion happens before authorisation, so that grants and approvals see the same use of the key
// whichever protocol carried it. The format of a ciphertext is decided by its prefix alone.

// parseCiphertext validates a ciphertext and finds its key. If the ciphertext has Vault's text form (vault:vVERSION:BASE64), recognise also
// decodes it. The decoded bytes are treated as plain AES-GCM (see Bare), unless they begin with Conclave's header for that key.
func (cr *Crypto) parseCiphertext(ctx context.Context, req guard.Request, in Ciphertext) (Ciphertext, *fsm.Key, error) {
	var bare *Bare
	if version, body, ok := vaulttext.Parse(in.Bytes); ok {
		if in.Version != 0 && in.Version != fsm.Version(version) {
			return in, nil, errOtherVersion(in.Version, fsm.Version(version))
		}
		in.Bytes, in.Version, in.text = body, fsm.Version(version), true
		bare = cmp.Or(in.Bare, in.Context.asBare())
	}
	// Validate before looking up the key, so that the error for an invalid request does not reveal whether the key exists.
	if err := cmp.Or(in.validate(), bare.validate(nil)); err != nil {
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

// asBare converts an encryption context into the associated data of a bare ciphertext, which is plain AES-GCM and has no context. An empty
// context gives no associated data. The single pair associated_data=BASE64 stands for Vault's parameter of that name. For any other
// context, asBare returns nil. If other pairs were ignored, a grant that is limited to one context could decrypt every bare ciphertext.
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

// addDecryptHint adds a hint to the error of a decryption that failed verification. It guesses from the ciphertext's form which API made
// it, and tells the caller how to pass the ciphertext and its context or associated data.
func (c Ciphertext) addDecryptHint(err error, k *fsm.Key) error {
	if !errors.Is(err, control.ErrNotVerified) {
		return err
	}
	headed := hasHeader(c.Bytes, k.ID)
	// Check whether the caller sent a ciphertext that is still in base64. Only enough for a header is decoded. The error is ignored,
	// because input that is not base64 decodes to fewer bytes than a header has.
	decoded, _ := base64.StdEncoding.AppendDecode(nil, c.Bytes[:min(len(c.Bytes), headerSize/3*4)])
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
