package hsm

import (
	"fmt"
	"strings"
)

// exportForms are the forms in which keys leave, with the names that users type.
var exportForms = []struct {
	name string
	form Form
}{
	{"rsa-aes", FormRSA}, {"ecdh", FormECDH}, {"rsa-aes-sha1", FormRSASHA1},
	{"rsa-oaep", FormOAEP}, {"rsa-oaep-sha1", FormOAEPSHA1},
}

// ExportFormNames lists the short names of the forms of an export.
func ExportFormNames() (names []string) {
	for _, f := range exportForms {
		names = append(names, f.name)
	}
	return names
}

// ParseExportForm finds a form of an export by its name, long or short. The empty name gives the empty form, which leaves the choice to
// ParseRecipient. ErrInput.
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

// Name is the short name, which users type and messages show. The API and the log have the long one.
func (f Form) Name() string {
	for _, known := range exportForms {
		if known.form == f {
			return known.name
		}
	}
	return string(f)
}

// Implied reports whether a recipient gets this form without asking for it, by the type of its key.
func (f Form) Implied() bool { return f == FormRSA || f == FormECDH }

// Direct reports whether the material itself is under OAEP, without a temporary AES key.
func (f Form) Direct() bool { return f == FormOAEP || f == FormOAEPSHA1 }

// UsesSHA1 reports whether the form has OAEP with SHA-1.
func (f Form) UsesSHA1() bool { return f == FormRSASHA1 || f == FormOAEPSHA1 }

// PadsExports reports whether a token of this model may append zeros to an exported key of the algorithm. SoftHSM
// fills PKCS #8 to a multiple of eight bytes inside the wrapping, where its host can neither see nor remove them.
func PadsExports(model string, a Algorithm) bool {
	return strings.Contains(model, "SoftHSM") && MayBePadded(a)
}

// MayBePadded reports whether SoftHSM pads keys of the algorithm. The PKCS #8 of Ed25519 has 48 bytes, and needs none.
func MayBePadded(a Algorithm) bool { return a.Asymmetric() && a != Ed25519 }
