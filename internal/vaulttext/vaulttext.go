// Package vaulttext reads and writes ciphertexts in the text form of Vault's API, vault:vVERSION:BASE64. It lets the protocols that carry
// ciphertexts as bytes handle that form too.
package vaulttext

import (
	"bytes"
	"encoding/base64"
	"strconv"
)

// DerivedLabel, with the value true, makes Vault's API demand a context for an ordinary key.
const DerivedLabel = "transit-derived"

// StrictOption is the name of a mount option that asks for the refusal of an encryption_context that would bind nothing. Every mount now
// refuses that, but Terraform files set the option. The state machine stores it like any unknown option.
const StrictOption = "strict_encryption_context"

// Vault's minimum versions are stored as states of versions. These texts tell them from other changes, for every program that sets them.
const (
	MinDecryptionReason = "min_decryption_version"             // of a suspension
	MinEncryptionReason = "min_encryption_version: superseded" // of a deactivation
	FirstVersionLabel   = "transit-min-encryption-version-1"   // the label for a min_encryption_version of 1, which deactivates nothing
)

// Prefix begins every ciphertext in Vault's text form.
const Prefix = "vault:v"

// afterPrefix returns the text after Prefix. It ignores a byte order mark and surrounding white space, which a file may add.
func afterPrefix(text []byte) ([]byte, bool) {
	return bytes.CutPrefix(bytes.Trim(bytes.TrimPrefix(text, []byte("\ufeff")), " \t\r\n"), []byte(Prefix))
}

// HasPrefix reports whether text begins like a ciphertext in Vault's text form. It does not check the rest.
func HasPrefix(text []byte) bool {
	_, found := afterPrefix(text)
	return found
}

// Parse splits a ciphertext of the form vault:vVERSION:BASE64 into its key version and its decoded bytes. The version is never 0. ok is
// false unless the whole text is well formed.
func Parse(text []byte) (version uint32, body []byte, ok bool) {
	rest, found := afterPrefix(text)
	if !found {
		return 0, nil, false
	}
	digits, encoded, found := bytes.Cut(rest, []byte(":"))
	n, err := strconv.ParseUint(string(digits), 10, 31)
	if !found || err != nil {
		return 0, nil, false
	}
	if body, err = base64.StdEncoding.AppendDecode([]byte{}, encoded); err != nil {
		return 0, nil, false
	}
	return max(uint32(n), 1), body, true // v0 means version 1, because the first releases of Vault counted from 0
}

// Format is the inverse of Parse.
func Format(version uint32, body []byte) []byte {
	return base64.StdEncoding.AppendEncode(append(strconv.AppendUint([]byte(Prefix), uint64(version), 10), ':'), body)
}
