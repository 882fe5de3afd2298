package kms_test

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/transport/kind"
)

func TestACiphertextOfANewerRelease(t *testing.T) {
	w := start(t)
	p := w.plugin("")
	r := w.encrypt(p)
	r.Ciphertext[0]++
	_, err := p.Decrypt(w.call(), r)
	releasetest.Refused(t, "the ciphertext", err, kind.NotVerified)
}
