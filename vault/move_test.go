package vault_test

import (
	"bytes"
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// move imports material as the version 3 of a new key.
func (w cluster) move(n vault.NewKey, material []byte) {
	w.t.Helper()
	keys := w.Node("n1").Keys
	k, err := keys.CreateImportKey(w.t.Context(), w.Admin, n.Name, n.Algorithm, hsm.FormECDH)
	w.must(err)
	public, err := x509.ParsePKIXPublicKey(k.PublicKey)
	w.must(err)
	exchange, err := public.(*ecdsa.PublicKey).ECDH()
	w.must(err)
	wrapped, err := keywrap.WrapECDH(exchange, material)
	w.must(err)
	_, _, err = keys.Import(w.t.Context(), w.Admin, vaulttest.Request(), n,
		vault.Wrapped{ImportKey: k.ID, Bytes: wrapped, Source: "vault/" + string(n.Name), Version: 3})
	w.must(err)
}

// sourceKey is a key of another vault, with its answer to the sample, and its check of an answer.
type sourceKey struct {
	key      vault.NewKey
	material []byte
	answer   []byte
	accepts  func(answer []byte) bool
}

func (w cluster) sourceKeys() []sourceKey {
	sample := []byte(fsm.MoveSample)
	cipherKey := func(n vault.NewKey, key []byte) sourceKey {
		block, err := aes.NewCipher(key)
		w.must(err)
		gcm, err := cipher.NewGCMWithRandomNonce(block)
		w.must(err)
		return sourceKey{n, secret, gcm.Seal(nil, nil, sample, nil), func(answer []byte) bool {
			opened, err := gcm.Open(nil, nil, answer, nil)
			return err == nil && bytes.Equal(opened, sample)
		}}
	}
	encode := func(private crypto.Signer) []byte {
		der, err := x509.MarshalPKCS8PrivateKey(private)
		w.must(err)
		return der
	}
	derived, err := hkdf.Key(sha256.New, secret, nil, fsm.MoveSample, len(secret))
	w.must(err)
	mac := hmac.New(sha256.New, secret)
	mac.Write(sample)
	signer := ed25519.NewKeyFromSeed(secret)
	signature := ed25519.Sign(signer, sample)
	decrypter, err := rsa.GenerateKey(rand.Reader, 2048)
	w.must(err)
	encrypted, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, &decrypter.PublicKey, sample, nil)
	w.must(err)
	return []sourceKey{
		cipherKey(vault.NewKey{Name: "aes", Algorithm: "aes-256-gcm"}, secret),
		cipherKey(vault.NewKey{Name: "derived", Algorithm: "aes-256-gcm", Derivation: fsm.DerivationHKDF}, derived),
		{vault.NewKey{Name: "mac", Algorithm: hsm.HMACSHA256}, secret, mac.Sum(nil), func(a []byte) bool { return hmac.Equal(a, mac.Sum(nil)) }},
		{vault.NewKey{Name: "sign", Algorithm: "ed25519"}, encode(signer), signature, func(a []byte) bool { return bytes.Equal(a, signature) }},
		{vault.NewKey{Name: "oaep", Algorithm: "rsa-2048-oaep"}, encode(decrypter), encrypted, func(a []byte) bool {
			opened, err := rsa.DecryptOAEP(sha256.New(), nil, decrypter, a, nil)
			return err == nil && bytes.Equal(opened, sample)
		}},
	}
}

func TestATrialTellsTheSourcesAnswerFromAnother(t *testing.T) {
	w := start(t)
	node, stranger := w.Node("n2"), w.Client(fsm.RoleUser, "app")
	for _, source := range w.sourceKeys() {
		name := source.key.Name
		w.move(source.key, source.material)
		wrong := bytes.Clone(source.answer)
		wrong[len(wrong)-1] ^= 1
		for _, answer := range [][]byte{source.answer, wrong, source.answer[:5], nil} {
			own, accepted, err := node.Crypto.TryVersion(t.Context(), w.Admin, vault.Trial{Name: name, Version: 3, Answer: answer})
			if err != nil || accepted != bytes.Equal(answer, source.answer) || !source.accepts(own.Bytes) {
				t.Errorf("%s, given %x: accepted is %t, and its own answer is %x: %v", name, answer, accepted, own.Bytes, err)
			}
		}
		trial := vault.Trial{Name: name, Version: 3, Answer: source.answer}
		if _, _, err := node.Crypto.TryVersion(t.Context(), stranger, trial); !errors.Is(err, policy.ErrDenied) {
			t.Errorf("%s is tried without the right to import: %v", name, err)
		}
		_, _, err := node.Keys.Advance(t.Context(), w.Admin, vaulttest.Request(), name, fsm.RecordProof{Name: name, Version: 3, Passed: true})
		w.must(err)
		if _, _, err := node.Crypto.TryVersion(t.Context(), w.Admin, trial); !errors.Is(err, guard.ErrKeyState) {
			t.Errorf("%s is tried after its proof: %v", name, err)
		}
	}
}

func TestAMovedKeyServesOnlyAfterItsProof(t *testing.T) {
	w := start(t)
	private := ed25519.NewKeyFromSeed(secret)
	der, err := x509.MarshalPKCS8PrivateKey(private)
	w.must(err)
	w.move(vault.NewKey{Name: "k", Algorithm: "ed25519"}, der)
	in := hsm.SignInput{Message: []byte("order")}
	wantServed := func(want bool) {
		t.Helper()
		for _, node := range w.Nodes() {
			_, signErr := node.Crypto.Sign(t.Context(), w.Admin, "k", 0, in)
			_, valid, _ := node.Crypto.Verify(t.Context(), w.Admin, "k", 0, in, ed25519.Sign(private, in.Message))
			_, _, _, publicErr := node.Crypto.PublicKey(t.Context(), w.Admin, "k", 0)
			if (signErr == nil) != want || valid != want || (publicErr == nil) != want {
				t.Errorf("%s: signing: %v; verified: %t; public key: %v", node.ID, signErr, valid, publicErr)
			}
		}
	}
	wantServed(false)
	node := w.Node("n1")
	_, _, err = node.Keys.Advance(t.Context(), w.Admin, vaulttest.Request(), "k", fsm.RecordProof{Name: "k", Version: 3, Passed: true})
	w.must(err)
	wantServed(true)
	if _, valid, err := node.Crypto.Verify(t.Context(), w.Admin, "k", 0, in, make([]byte, 64)); valid || err != nil {
		t.Errorf("a search that reaches the trimmed versions: %t, %v", valid, err)
	}
}
