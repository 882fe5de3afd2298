// Package base64bits recognises text that a base64 decoder accepts although no encoder wrote it.
//
// A decoder drops the spare bits of the last character, which an encoder sets to zero (RFC 4648 §3.5). If a caller forgets to encode
// 123456789012345, the value therefore decrypts as 123456789012344=, and shares its signatures and MACs with three other numbers.
//
// The protocols check plaintexts and messages. They do not check contexts, associated data or a message that is being
// verified, because stored ciphertexts, signatures and MACs must keep working with the spelling that made them.
package base64bits

import (
	"errors"
	"strings"
)

// ErrTrailing is worded to follow the name of a field. It never quotes the value, which may be a secret.
var ErrTrailing = errors.New("is not base64: no encoder ends a value like this (non-zero trailing bits); encode the value first")

// Check returns ErrTrailing if decoding the text would drop bits. It takes both alphabets, with or without padding and line ends.
// The result is meaningful only for text that a decoder accepts.
func Check(text string) error {
	text = strings.TrimRight(text, "=\r\n")
	var endings string
	switch (len(text) - strings.Count(text, "\n") - strings.Count(text, "\r")) % 4 {
	case 2:
		endings = "AQgw" // four spare bits
	case 3:
		endings = "AEIMQUYcgkosw048" // two spare bits
	default:
		return nil
	}
	if strings.IndexByte(endings, text[len(text)-1]) < 0 {
		return ErrTrailing
	}
	return nil
}
