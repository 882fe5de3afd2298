// Package hmackey gives advice on importing an HMAC secret of the wrong size. An imported secret must be as long as the hash's output, and
// some secrets of other sizes can be converted to that size.
package hmackey

import (
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
)

var hashes = map[string]struct {
	size, block int
	command     string // a shell command that computes this hash of a file
}{
	"hmac-sha256": {sha256.Size, sha256.BlockSize, "openssl dgst -sha256 -binary FILE"},
	"hmac-sha384": {sha512.Size384, sha512.BlockSize, "openssl dgst -sha384 -binary FILE"},
	"hmac-sha512": {sha512.Size, sha512.BlockSize, "openssl dgst -sha512 -binary FILE"},
}

// Advice explains how to convert a secret of size bytes without changing its MACs (RFC 2104 §2), or says that this is impossible. It
// returns "" if the size fits, if there is no secret, or if the algorithm is not an HMAC.
func Advice(algorithm string, size int) string {
	switch hash, isHMAC := hashes[algorithm]; {
	case !isHMAC || size <= 0 || size == hash.size:
		return ""
	case size < hash.size:
		return fmt.Sprintf("a copy of the raw secret that is padded with zeros gives the same MACs: truncate -s %d COPY", hash.size)
	case size > hash.block:
		return "the hash of the raw secret gives the same MACs: " + hash.command
	default:
		return fmt.Sprintf("a secret of %d to %d bytes cannot be converted: verify its MACs in the old system, and replace them with "+
			"those of a new key", hash.size+1, hash.block)
	}
}
