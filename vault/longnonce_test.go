package vault_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// longNonces claims to generate 16-byte nonces. The end-to-end tests have a device that does.
type longNonces struct{ hsm.Token }

func (l longNonces) Info() hsm.Info {
	info := l.Token.Info()
	info.GCM.LongNonce = true
	return info
}

func TestLongNoncesNeedAHeader(t *testing.T) {
	w := cluster{vaulttest.Start(t, "n1"), t}
	w.Alter = func(cfg *vault.Config) { cfg.Token = longNonces{cfg.Token} }
	w.Join("n2")
	w.Enrol()
	w.Unseal()
	n1, n2, hello := w.Node("n1"), w.Node("n2"), vault.Plaintext{Bytes: []byte("hello")}
	w.create(n1, "box", hsm.AES256GCM)

	_, err := n2.Crypto.Encrypt(t.Context(), w.Admin, "box", vault.Plaintext{Bare: &vault.Bare{}})
	if !errors.Is(err, hsm.ErrUnsupported) || !strings.Contains(err.Error(), "bare ciphertext") {
		t.Errorf("a bare ciphertext: %v", err)
	}

	out, err := n1.Crypto.Encrypt(t.Context(), w.Admin, "box", hello)
	w.must(err)
	_, err = n2.Crypto.Decrypt(t.Context(), w.Admin, "box", vault.Ciphertext{Bytes: out.Bytes})
	w.must(err)
	out.Bytes[0] = 2
	if _, err = n2.Crypto.Decrypt(t.Context(), w.Admin, "box", vault.Ciphertext{Bytes: out.Bytes}); !errors.Is(err, control.ErrNotVerified) {
		t.Errorf("a ciphertext whose format was changed: %v", err)
	}
}
