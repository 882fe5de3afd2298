package hsm

import (
	"bytes"
	"context"
	"encoding/pem"
	"fmt"
	"strings"
)

// MaxImport bounds in bytes what ImportKey.Import takes: an RSA-OAEP block of 384 bytes, and a PKCS#8 of RSA-4096 under RFC 5649.
const MaxImport = 4096

// Importer is a Token that takes key material from elsewhere, wrapped to a key that the token made for this one purpose.
type Importer interface {
	// NewImportKey makes a one-time import key in the open master session: an RSA-3072 pair (FormRSA, FormRSASHA1) or a P-256 pair
	// (FormECDH), whose private key never leaves the token and dies with Destroy, with the session, or with the first Import. For an empty
	// form the token chooses the best that it has. ErrSealed, ErrInput for another form, ErrUnsupported (with the missing mechanism).
	NewImportKey(ctx context.Context, form Form) (ImportKey, error)
}

// ImportKey is one such key. It is safe for concurrent use; the caller calls Destroy.
type ImportKey interface {
	// Form is how the material must be wrapped.
	Form() Form
	// PublicKey is a DER SubjectPublicKeyInfo: what material is wrapped to (keywrap.WrapRSA, keywrap.WrapECDH).
	PublicKey() []byte
	// Import unwraps material (the raw secret, or PKCS#8 DER of a private key), checks that it is a key of b.Algorithm of proper
	// strength, derives its public key, tries it, and wraps it under the open master as Generate does. Whatever comes of it, the import
	// key is destroyed: an attempt per key leaves nothing to probe. The caller chose b as for Generate, and with b.Exportable under which
	// of the master's keys it rests. ErrInput if it does not unwrap or is
	// not such a key, ErrUnsupported, ErrSealed; ErrClosed for a second attempt or after Destroy.
	// A public key that is appended to wrapped (AppendPublicKey) must belong to the material.
	Import(ctx context.Context, b Binding, wrapped []byte) (WrappedKey, error)
	// Destroy ends the key after what is under way. A second call does nothing.
	Destroy()
}

// NoImport is the refusal of a token that is no Importer.
func NoImport(t Token) error {
	return fmt.Errorf("%w: importing into %s", ErrUnsupported, t.Info().Model)
}

// NotUnwrapped is the one error for material that an import key does not open, whichever layer failed.
func NotUnwrapped(form Form) error {
	return fmt.Errorf("%w: the material cannot be unwrapped: it is damaged, or it was not wrapped to this import key in the form %s",
		ErrInput, form.Name())
}

// AppendPublicKey appends the public key of a wrapped private key, as PEM. That way one file and one field carry an import, and
// OpenSSL alone can write it. Without a public key it returns wrapped.
func AppendPublicKey(wrapped, spki []byte) []byte {
	if len(spki) == 0 {
		return wrapped
	}
	return append(bytes.Clone(wrapped), PublicKeyPEM(spki)...)
}

// CutPublicKey inverts AppendPublicKey. ErrInput if the appended block is damaged.
func CutPublicKey(imported []byte) (wrapped, spki []byte, err error) {
	i := bytes.Index(imported, []byte("-----BEGIN PUBLIC KEY-----"))
	if i < 0 {
		return imported, nil, nil
	}
	block, rest := pem.Decode(imported[i:])
	if block == nil || len(block.Bytes) == 0 || len(bytes.TrimSpace(rest)) > 0 {
		return nil, nil, fmt.Errorf("%w: the wrapped key must be followed by exactly one PEM block with its public key", ErrInput)
	}
	return imported[:i], block.Bytes, nil
}

// NeedsPublicKey returns ErrInput if an opaque token (Info.Opaque) cannot import this without its public key. A device shows the modulus
// of an unwrapped RSA key, but not the point of an elliptic-curve key.
func NeedsPublicKey(a Algorithm, imported []byte) error {
	_, spki, err := CutPublicKey(imported)
	if err != nil || spki != nil || !a.Asymmetric() || strings.HasPrefix(string(a), "rsa-") {
		return err
	}
	return fmt.Errorf("%w: a PKCS #11 device cannot compute the public key of %s, and it is not appended to the wrapped key; "+
		"use conclave key import --plain-file, or conclave key wrap-for-import with the whole import key file, including its first line "+
		"(\"Wrap as ...\")", ErrInput, a)
}

// Imports returns ErrUnsupported, with what the token lacks, unless it can import keys of the algorithm.
func Imports(t Token, a Algorithm) error {
	for _, c := range t.Capabilities() {
		if c.Algorithm == a && !c.Can.Has(CanImport) {
			return fmt.Errorf("%w: %s on %s: %s", ErrUnsupported, a, t.Info().Model, c.Missing)
		}
	}
	return nil
}
