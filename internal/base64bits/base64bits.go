// Package base64bits recognises text that a base64 decoder accepts although no encoder wrote it.
//
// The last character of base64 text may have spare bits. An encoder sets them to zero (RFC 4648 §3.5), and a decoder drops them. This
// matters if a caller forgets to encode a value such as 123456789012345. After encryption and decryption the value comes back as
// 123456789012344=, and it has the same signatures and MACs as three other numbers.
//
// The API protocols apply this check to plaintexts and messages. They do not apply it to contexts, associated data or a message that is
// being verified, because existing ciphertexts, signatures and MACs must keep working with the same text that they were made with.
package base64bits

import (
	"errors"
	"strings"
)

// ErrTrailing means that the spare bits of the last character are not zero. Callers put the name of the field before its message. The
// message never quotes the value, which may be a secret.
var ErrTrailing = errors.New("is not base64: no encoder ends a value like this (non-zero trailing bits); encode the value first")

// Check returns ErrTrailing if decoding the text would drop bits that are not zero. It accepts the standard and the URL-safe alphabet, with
// or without padding and line ends. The result is meaningful only for text that a decoder accepts.
func Check(text string) error {
	text = strings.TrimRight(text, "=\r\n")
	var endings string
	switch (len(text) - strings.Count(text, "\n") - strings.Count(text, "\r")) % 4 {
	case 2:
		endings = "AQgw" // the characters whose four low bits are zero
	case 3:
		endings = "AEIMQUYcgkosw048" // the characters whose two low bits are zero
	default:
		return nil
	}
	if strings.IndexByte(endings, text[len(text)-1]) < 0 {
		return ErrTrailing
	}
	return nil
}
