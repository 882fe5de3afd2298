package keys

import (
	"bytes"
	"strings"
	"testing"
)

func TestAnHMACSecretOfAnotherSizeGetsItsOwnAdvice(t *testing.T) {
	for _, c := range []struct {
		algorithm string
		size      int
		says      string
	}{
		{"hmac-sha256", 31, "truncate -s 32"},
		{"hmac-sha256", 33, "33 to 64 bytes cannot be converted"},
		{"hmac-sha256", 64, "33 to 64 bytes cannot be converted"},
		{"hmac-sha256", 65, "openssl dgst -sha256"},
		{"hmac-sha384", 128, "49 to 128 bytes cannot be converted"},
		{"hmac-sha384", 129, "openssl dgst -sha384"},
		{"hmac-sha512", 32, "truncate -s 64"},
	} {
		err := checkMaterial(nil, c.algorithm, bytes.Repeat([]byte{0xff}, c.size))
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s with %d bytes: got %v, want %q", c.algorithm, c.size, err, c.says)
		}
	}
}
