package hsm

import (
	"fmt"
	"strings"
)

// exportForms lists the forms in which an exported key can be wrapped, each with the short name that users type.
var exportForms = []struct {
	name string
	form Form
}{
	{"rsa-aes", FormRSA}, {"ecdh", FormECDH}, {"rsa-aes-sha1", FormRSASHA1},
	{"rsa-oaep", FormOAEP}, {"rsa-oaep-sha1", FormOAEPSHA1},
}

// ExportFormNames returns the short names of the export forms.
func ExportFormNames() (names []string) {
	for _, f := range exportForms {
		names = append(names, f.name)
	}
	return names
}

// ParseExportForm returns the export form with the given long or short name, or ErrInput if the name is unknown. For an empty name it
// returns the empty form, with which ParseRecipient chooses the default for the recipient's key.
func ParseExportForm(name string) (Form, error) {
	for _, f := range exportForms {
		if name == f.name || name == string(f.form) {
			return f.form, nil
		}
	}
	if name == "" {
		return "", nil
	}
	return "", fmt.Errorf("%w: a form of wrapping %.64q; there are %v", ErrInput, name, ExportFormNames())
}

// Name returns the short name, which users type and messages show. The API and the log use the long name.
func (f Form) Name() string {
	for _, known := range exportForms {
		if known.form == f {
			return known.name
		}
	}
	return string(f)
}

// IsDefault reports whether the form is a default, which is chosen from the type of the recipient's key when the user names no form.
func (f Form) IsDefault() bool { return f == FormRSA || f == FormECDH }

// IsDirectOAEP reports whether OAEP encrypts the key material itself, without a temporary AES key.
func (f Form) IsDirectOAEP() bool { return f == FormOAEP || f == FormOAEPSHA1 }

// UsesSHA1 reports whether the form uses RSA-OAEP with SHA-1.
func (f Form) UsesSHA1() bool { return f == FormRSASHA1 || f == FormOAEPSHA1 }

// PadsExports reports whether a token of the given model may append zeros when it exports a key of algorithm a. SoftHSM pads a PKCS #8 key
// to a multiple of eight bytes before it wraps the key, so the host can neither see nor remove the zeros.
func PadsExports(model string, a Algorithm) bool {
	return strings.Contains(model, "SoftHSM") && MayBePadded(a)
}

// MayBePadded reports whether SoftHSM may append zeros when it exports a key of algorithm a. It pads private keys to a multiple of eight
// bytes. An Ed25519 key is never padded, because it has 48 bytes in PKCS #8.
func MayBePadded(a Algorithm) bool { return a.Asymmetric() && a != Ed25519 }
