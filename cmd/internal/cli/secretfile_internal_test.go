package cli

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/textfile"
)

func TestAPrivateKeyIsNotSentInAnyEncoding(t *testing.T) {
	const key = "-----BEGIN EC PRIVATE KEY-----\r\nAAAA\r\n-----END EC PRIVATE KEY-----\r\n"
	for _, mark := range []string{"\ufeff", "\xff\xfe", "\xfe\xff"} {
		text := string(textfile.EncodeLike([]byte(mark), []byte(key)))
		for _, file := range []string{mark + text, text, mark + text + "\n", "a note\n" + mark + text, mark + key} {
			if NotPrivate("file", []byte(file), "") == nil {
				t.Errorf("%q would be sent", file)
			}
		}
	}
}
