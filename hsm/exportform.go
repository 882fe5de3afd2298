package hsm

import (
	"fmt"
	"strings"
)

// exportForms lists the wrapping forms of exported keys, with the names that users type.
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

// ParseExportForm finds an export form by its long or short name. The empty name gives the empty form, which leaves the choice to
// ParseRecipient. It returns ErrInput for an unknown name.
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

// Implied reports whether this form is the default for some type of recipient key.
func (f Form) Implied() bool { return f == FormRSA || f == FormECDH }

// Direct reports whether OAEP encrypts the key material itself, without a temporary AES key.
func (f Form) Direct() bool { return f == FormOAEP || f == FormOAEPSHA1 }

// UsesSHA1 reports whether the form has OAEP with SHA-1.
func (f Form) UsesSHA1() bool { return f == FormRSASHA1 || f == FormOAEPSHA1 }

// PadsExports reports whether a token of this model may append zeros to an exported key of the algorithm. SoftHSM pads PKCS #8 to a
// multiple of eight bytes inside the wrapping, where the host can neither see nor remove the zeros.
func PadsExports(model string, a Algorithm) bool {
	return strings.Contains(model, "SoftHSM") && MayBePadded(a)
}

// MayBePadded reports whether SoftHSM pads keys of the algorithm. An Ed25519 key has 48 bytes in PKCS #8, and needs no padding.
func MayBePadded(a Algorithm) bool { return a.Asymmetric() && a != Ed25519 }
