package transit

import (
	"cmp"
	"context"
	"strings"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/hmackey"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// wrappingKey is an open import key: the caller's own, and for one import.
func (r catalog) wrappingKey(ctx context.Context) (any, error) {
	reply, err := r.keys.CreateImportKey(ctx, &vaultpb.CreateImportKeyRequest{Name: r.folder})
	if reply.GetForm() == string(hsm.FormRSASHA1) {
		r.warn("this cluster's HSM has RSA-OAEP only with SHA-1: wrap with that, and set hash_function=SHA1; or use conclave key import")
	}
	return object{"public_key": reply.GetPublicKey()}, err
}

// wrappingOverhead is what wrapping adds to a secret of whole blocks: RSA-3072, and the check value of RFC 5649.
const wrappingOverhead = 384 + 8

// form reads how the key was wrapped.
func (r catalog) form() string {
	switch strings.ToUpper(cmp.Or(r.text("hash_function"), "SHA256")) {
	case "SHA256":
		return string(hsm.FormRSA)
	case "SHA1":
		return string(hsm.FormRSASHA1)
	}
	r.refuse("hash_function must be SHA256, or SHA1 if wrapping_key asks for that")
	return ""
}

// material reads what an import brings: a wrapped key, or a public key.
func (r catalog) material() (wrapped, public []byte) {
	if text := r.text("public_key"); r.text("ciphertext") == "" && text != "" {
		blocks := blocksOf(text)
		if len(blocks) != 1 || blocks[0].Type != "PUBLIC KEY" {
			r.refuse("public_key must be one PEM block of the type PUBLIC KEY")
			return nil, nil
		}
		return nil, blocks[0].Bytes
	}
	return r.needed("ciphertext"), nil
}

// importKey gives a derived key Vault's construction, so that its existing ciphertexts decrypt.
func (r catalog) importKey(ctx context.Context) (any, error) {
	r.accept("context") // Vault documents it, and does not use it
	k := r.newKey(r.flag("derived"))
	req := &vaultpb.ImportKeyRequest{RequestId: newID(), Key: k, Form: r.form()}
	req.Wrapped, req.PublicKey = r.material()
	k.Derived, k.Labels = r.flag("derived"), nil
	k.NoRotation = r.has("allow_rotation") && !r.flag("allow_rotation") && req.PublicKey == nil
	if k.GetRotateEvery() != nil && (k.GetNoRotation() || k.GetConvergent()) { // the cluster would refuse it after spending the wrapping key
		r.refuse("auto_rotate_period cannot be set for a key that is convergent, or has allow_rotation=false")
	}
	size := max(0, len(req.Wrapped)-wrappingOverhead)
	if r.text("type") == "hmac" {
		if k.Algorithm = macSizes[uint32(size)]; k.Algorithm == "" {
			r.refuse("an HMAC key must have 32, 48 or 64 bytes: see conclave help import-export")
		}
	}
	if r.err != nil {
		return nil, r.err
	}
	reply, err := r.keys.ImportKey(ctx, req)
	if advice := hmackey.Advice(k.GetAlgorithm(), size); advice != "" && is(err, kind.InvalidArgument) {
		return nil, invalid("the secret is not as long as its hash; %s (%s)", advice, textOf(err))
	}
	r.notices = reply.GetWarnings()
	r.noteMACHash(reply.GetKey())
	r.warnOfRotation(reply.GetKey())
	return nil, err
}

// noteMACHash says which of an HMAC key's old MACs verify. Vault lets each request choose the hash, whatever the key's size, and an
// import does not say which hashes were used.
func (r catalog) noteMACHash(k *vaultpb.Key) {
	if bits, isMAC := strings.CutPrefix(k.GetAlgorithm(), "hmac-sha"); isMAC {
		r.notices = append(r.notices, "the size of this HMAC key fixes its hash as sha2-"+bits+", so MACs that Vault made with another "+
			"algorithm will not verify (its default is sha2-256): see conclave help move-from-vault")
	}
}

func (r catalog) importVersion(ctx context.Context) (_ any, err error) {
	form := r.form()
	wrapped, public := r.material()
	if r.number("version") != 0 {
		r.refuse("an existing version cannot be changed: leave version out, and the import becomes the next version")
	}
	switch err = cmp.Or(asAsked(ctx, r.request), r.err); {
	case err != nil:
	case public != nil:
		_, err = r.keys.RotateKey(ctx, &vaultpb.RotateKeyRequest{RequestId: newID(), Name: r.key(), PublicKey: public})
	default:
		next := &vaultpb.ImportKeyRequest{RequestId: newID(), Key: &vaultpb.CreateKeyRequest{Name: r.key()}, Wrapped: wrapped, NextVersion: true}
		next.Form = form
		var reply *vaultpb.KeyReply
		reply, err = r.keys.ImportKey(ctx, next)
		r.notices = reply.GetWarnings()
		r.noteMACHash(reply.GetKey())
	}
	return nil, err
}
