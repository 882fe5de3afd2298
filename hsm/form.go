package hsm

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
)

// Form is how key material is wrapped to a public key, on its way into a token or out of it. Both forms end in RFC 5649 under an AES-256 key
// that serves once; they differ in how the other side comes to that key.
type Form string

const (
	FormRSA  Form = "rsa-oaep-sha256+aes256-kwp"          // keywrap.WrapRSA; CKM_RSA_AES_KEY_WRAP
	FormECDH Form = "ecdh-p256+x963kdf-sha256+aes256-kwp" // keywrap.WrapECDH; CKM_ECDH_AES_KEY_WRAP
)

// Forms that cloud key managers and some devices take. A recipient with an RSA key has one of them only if ParseRecipient is asked for it.
const (
	// FormRSASHA1 is FormRSA with SHA-1 in OAEP and in MGF1 (keywrap.WrapRSASHA1). OAEP does not need a collision-resistant hash.
	FormRSASHA1 Form = "rsa-oaep-sha1+aes256-kwp"
	// FormOAEP is a secret key directly under OAEP with SHA-256 (keywrap.WrapOAEP; CKM_RSA_PKCS_OAEP), without a temporary AES key.
	FormOAEP Form = "rsa-oaep-sha256"
	// FormOAEPSHA1 is FormOAEP with SHA-1 in OAEP and in MGF1 (keywrap.WrapOAEPSHA1).
	FormOAEPSHA1 Form = "rsa-oaep-sha1"
)

// shortForms are the names that users type.
var shortForms = map[string]Form{"rsa-aes": FormRSA, "rsa-aes-sha1": FormRSASHA1, "ecdh": FormECDH}

// FormNames lists the short names.
func FormNames() []string { return []string{"rsa-aes", "rsa-aes-sha1", "ecdh"} }

// ParseForm finds a form by its name, long or short. ErrInput.
func ParseForm(name string) (Form, error) {
	if f, ok := shortForms[name]; ok {
		return f, nil
	}
	if f := Form(name); f == FormRSA || f == FormRSASHA1 || f == FormECDH {
		return f, nil
	}
	return "", fmt.Errorf("%w: a form of wrapping %.64q; there are %v", ErrInput, name, FormNames())
}

// Limits of a recipient's key.
const (
	minRecipientBits = 3072 // 128 bits of strength (SP 800-57 Part 1 §5.6.1), what protects a key being no weaker than most keys
	maxRecipientBits = 8192
	maxRecipient     = 2048 // bytes of SubjectPublicKeyInfo; RSA-8192 has 1062
)

// Recipient is a public key to which key material is exported: RSA of 3072 to 8192 bits, or P-256.
type Recipient struct {
	form Form
	spki []byte
	rsa  *rsa.PublicKey
	ecdh *ecdh.PublicKey
}

// ParseRecipient takes a DER SubjectPublicKeyInfo. Form is that of its kind of key; empty: whichever that is. The DER must be the one encoding of the key, so
// that the fingerprint names it. ErrInput.
func ParseRecipient(spki []byte, form Form) (Recipient, error) {
	r, err := parseRecipient(spki)
	if err != nil {
		return Recipient{}, err
	}
	if r.form == FormRSA && (form == FormRSASHA1 || form.IsDirectOAEP()) {
		r.form = form
	}
	if form != "" && form != r.form {
		return Recipient{}, fmt.Errorf("%w: the recipient's key is for the form %s, not %.64s", ErrInput, r.form.Name(), form.Name())
	}
	return r, nil
}

func parseRecipient(spki []byte) (Recipient, error) {
	if len(spki) == 0 || len(spki) > maxRecipient {
		return Recipient{}, fmt.Errorf("%w: the recipient's SubjectPublicKeyInfo has %d bytes; the range is 1 to %d", ErrInput, len(spki), maxRecipient)
	}
	key, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return Recipient{}, fmt.Errorf("%w: the recipient's key is not a SubjectPublicKeyInfo", ErrInput)
	}
	if again, err := x509.MarshalPKIXPublicKey(key); err != nil || !bytes.Equal(again, spki) {
		return Recipient{}, fmt.Errorf("%w: the recipient's SubjectPublicKeyInfo is not in DER", ErrInput)
	}
	r := Recipient{spki: bytes.Clone(spki)}
	switch key := key.(type) {
	case *rsa.PublicKey:
		if n := key.N.BitLen(); n < minRecipientBits || n > maxRecipientBits || key.E < 65537 || key.E%2 == 0 {
			return Recipient{}, fmt.Errorf("%w: a recipient's RSA key has %d to %d bits and an odd exponent from 65537, not %d bits and %d", ErrInput, minRecipientBits, maxRecipientBits, n, key.E)
		}
		r.form, r.rsa = FormRSA, key
		return r, nil
	case *ecdsa.PublicKey:
		if public, err := key.ECDH(); err == nil && public.Curve() == ecdh.P256() {
			r.form, r.ecdh = FormECDH, public
			return r, nil
		}
	}
	return Recipient{}, fmt.Errorf("%w: a recipient's key is RSA of at least %d bits, or on P-256", ErrInput, minRecipientBits)
}

// Form is how material is wrapped to the key.
func (r Recipient) Form() Form { return r.form }

// PublicKey is the DER SubjectPublicKeyInfo.
func (r Recipient) PublicKey() []byte { return bytes.Clone(r.spki) }

// Takes returns ErrInput if the recipient's form cannot carry a key of the algorithm.
func (r Recipient) Takes(a Algorithm) error {
	if r.form.IsDirectOAEP() && a.Asymmetric() {
		return fmt.Errorf("%w: the form %s carries only AES and HMAC keys, not %s", ErrInput, r.form.Name(), a)
	}
	return nil
}

// RSA is the key of every form but FormECDH, for which it is nil.
func (r Recipient) RSA() *rsa.PublicKey { return r.rsa }

// ECDH is the key of FormECDH, else nil.
func (r Recipient) ECDH() *ecdh.PublicKey { return r.ecdh }

// Fingerprint names the key: SHA-256 of its SubjectPublicKeyInfo.
func (r Recipient) Fingerprint() [sha256.Size]byte { return sha256.Sum256(r.spki) }

// ErrNotExportable refuses the export of a version that is wrapped under the master's key for keys that stay.
var ErrNotExportable = fmt.Errorf("%w: this version was created without --exportable and can never be exported; create a new key with "+
	"--exportable", ErrInput)

// NoExport is the refusal of a token that is no keyuse.Exporter.
func NoExport(t Token) error {
	return fmt.Errorf("%w: exporting from %s", ErrUnsupported, t.Info().Model)
}
