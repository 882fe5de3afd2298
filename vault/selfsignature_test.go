package vault_test

import (
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/pgpcert"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestAPreActiveVersionSignsOnlyItsSelfSignature(t *testing.T) {
	w := start(t)
	n := w.Node("n1")
	w.create(n, "app", hsm.RSA2048)
	w.create(n, "curve", hsm.Ed25519)
	k, _, err := n.Keys.Rotate(t.Context(), w.Admin, vaulttest.Request(), "app", time.Now().Add(24*time.Hour), false)
	w.must(err)
	selfSignature := func(version fsm.Version) (*rsa.PublicKey, hsm.SignInput) {
		v := k.VersionRecord(version)
		parsed, err := x509.ParsePKIXPublicKey(v.PublicKey)
		w.must(err)
		public, _ := parsed.(*rsa.PublicKey)
		return public, hsm.SignInput{Scheme: pgpcert.Scheme, Message: pgpcert.Message(public, v.CreatedAt.Time(), "Example")}
	}
	public, own := selfSignature(2)
	_, predecessors := selfSignature(1)
	digest := sha256.Sum256(own.Message)

	out, err := n.Crypto.Sign(t.Context(), w.Admin, "app", 2, own)
	w.must(err)
	w.must(rsa.VerifyPKCS1v15(public, crypto.SHA256, digest[:], out.Bytes))

	refused := func(what string, who policy.Principal, name fsm.KeyName, version fsm.Version, in hsm.SignInput, want error) {
		t.Helper()
		if out, err := n.Crypto.Sign(t.Context(), who, name, version, in); !errors.Is(err, want) || out.Bytes != nil {
			t.Errorf("%s: got %x and %v, want %v", what, out.Bytes, err, want)
		}
	}
	refused("other bytes", w.Admin, "app", 2, hsm.SignInput{Scheme: pgpcert.Scheme, Message: []byte("hello")}, control.ErrInvalid)
	refused("a digest", w.Admin, "app", 2, hsm.SignInput{Scheme: pgpcert.Scheme, Prehashed: true, Digest: digest[:]}, control.ErrInvalid)
	refused("another version's message", w.Admin, "app", 2, predecessors, control.ErrInvalid)
	refused("an ordinary scheme", w.Admin, "app", 2, hsm.SignInput{Message: own.Message}, guard.ErrKeyState)
	refused("another algorithm", w.Admin, "curve", 1, own, control.ErrInvalid)
	refused("no right", w.Client(fsm.RoleUser, "bob"), "app", 2, own, policy.ErrDenied)

	compromise := fsm.ChangeKey{Name: "app", Version: 2, Action: fsm.ActionCompromise, Reason: "stolen"}
	_, _, err = n.Keys.Order(t.Context(), w.Admin, vaulttest.Request(), "app", compromise)
	w.must(err)
	refused("a compromised version", w.Admin, "app", 2, own, guard.ErrKeyState)
}
