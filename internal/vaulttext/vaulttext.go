// Package vaulttext reads and writes a ciphertext in the text form of Vault's API, vault:vVERSION:BASE64, for the protocols that
// carry ciphertexts as bytes.
package vaulttext

import (
	"bytes"
	"encoding/base64"
	"strconv"
)

// StrictOption is the mount option that refuses the parameter encryption_context where it would not be bound to the ciphertext, as with
// every ciphertext in this form. The state machine stores the option like any other option that it does not know.
const StrictOption = "strict_encryption_context"

// Prefix begins the text form.
const Prefix = "vault:v"

// afterPrefix returns the text after Prefix. It ignores a byte order mark and surrounding white space, which a file may add.
func afterPrefix(text []byte) ([]byte, bool) {
	return bytes.CutPrefix(bytes.Trim(bytes.TrimPrefix(text, []byte("\ufeff")), " \t\r\n"), []byte(Prefix))
}

// HasPrefix reports whether the bytes begin like the text form.
func HasPrefix(text []byte) bool {
	_, found := afterPrefix(text)
	return found
}

// Parse returns the key version, which is never 0, and the decoded bytes. It reports false unless the whole text is well formed.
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
	return max(uint32(n), 1), body, true // the first releases of Vault counted from 0
}

// Format is the inverse of Parse.
func Format(version uint32, body []byte) []byte {
	return base64.StdEncoding.AppendEncode(append(strconv.AppendUint([]byte(Prefix), uint64(version), 10), ':'), body)
}
