package certname

import (
	"crypto/sha256"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
)

var (
	oidCommonName   = asn1.ObjectIdentifier{2, 5, 4, 3}
	oidSerialNumber = asn1.ObjectIdentifier{2, 5, 4, 5}
)

// maxCommonName is RFC 5280's ub-common-name, in characters.
const maxCommonName = 64

// Suffix tells the generations of a CA apart. It is the start of the SHA-256 hash of a public key in DER, as the lifecycle log
// shows it. A version's number would not do, because it can repeat after a restore.
func Suffix(spki []byte) string {
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:3])
}

// Successors returns the subjects that the next generation of a CA can have, the preferred one first:
//
//   - The last common name ends with the suffix. It is shortened if necessary. A subject without one lacks this form.
//   - The suffix follows the whole subject, as a serialNumber. This form is within every permitted subtree that the subject is in.
//
// The suffix replaces one of former. Other text is never taken for a suffix, and all other attributes keep their bytes.
func Successors(subject []byte, suffix string, former []string) ([][]byte, error) {
	var name []relativeSET
	if rest, err := asn1.Unmarshal(subject, &name); err != nil || len(rest) > 0 {
		return nil, errors.New("a distinguished name is malformed")
	}
	if last := len(name) - 1; last >= 0 && len(name[last]) == 1 && name[last][0].Type.Equal(oidSerialNumber) {
		if text, _ := textOf(name[last][0].Value); slices.Contains(former, text) {
			name = name[:last]
		}
	}
	numbered := slices.Concat(name, []relativeSET{{{oidSerialNumber, directoryString(suffix, asn1.TagPrintableString)}}})
	var all [][]byte
	for _, form := range [][]relativeSET{withSuffix(name, suffix, former), numbered} {
		if form == nil {
			continue
		}
		der, err := asn1.Marshal(form)
		if err != nil {
			return nil, err
		}
		all = append(all, der)
	}
	return all, nil
}

// withSuffix returns a copy of a name whose last common name ends with the suffix, or nil if it has no common name in text.
func withSuffix(name []relativeSET, suffix string, former []string) []relativeSET {
	for n, relative := range slices.Backward(name) {
		for m, a := range relative {
			if !a.Type.Equal(oidCommonName) {
				continue
			}
			stem, isText := textOf(a.Value)
			if !isText {
				return nil
			}
			if at := strings.LastIndex(stem, " "); at >= 0 && slices.Contains(former, stem[at+1:]) {
				stem = stem[:at]
			}
			runes := []rune(stem)
			stem = strings.TrimRight(string(runes[:min(len(runes), maxCommonName-1-len(suffix))]), " ")
			changed := slices.Clone(name)
			changed[n] = slices.Clone(relative)
			changed[n][m].Value = directoryString(stem+" "+suffix, a.Value.Tag)
			return changed
		}
	}
	return nil
}

// directoryString keeps a PrintableString, and writes any other type as UTF8String, as RFC 5280 §4.1.2.4 asks of new names.
func directoryString(text string, tag int) asn1.RawValue {
	if tag != asn1.TagPrintableString {
		tag = asn1.TagUTF8String
	}
	return asn1.RawValue{Tag: tag, Bytes: []byte(text)}
}
