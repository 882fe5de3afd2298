package hsm

import "fmt"

// exportForms are the forms in which keys leave, with the names that users type.
var exportForms = []struct {
	name string
	form Form
}{{"rsa-aes", FormRSA}, {"ecdh", FormECDH}, {"rsa-aes-sha1", FormRSASHA1}, {"rsa-oaep", FormOAEP}}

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
