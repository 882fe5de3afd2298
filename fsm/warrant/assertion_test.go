package warrant_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

const passkeyOrigin = "https://vault.example.com:7300"

var approveOne = warrant.Challenge([32]byte{1}, true)

// clientData fills in the placeholders CHALLENGE and ORIGIN.
func clientData(form string) []byte {
	return []byte(strings.NewReplacer("CHALLENGE", base64.RawURLEncoding.EncodeToString(approveOne), "ORIGIN", passkeyOrigin).Replace(form))
}

const usualClientData = `{"type":"webauthn.get","challenge":"CHALLENGE","origin":"ORIGIN","crossOrigin":false}`

func asserted(t testing.TB, key crypto.Signer, party string, flags byte, client []byte) warrant.Assertion {
	t.Helper()
	partyHash, clientHash := sha256.Sum256([]byte(party)), sha256.Sum256(client)
	a := warrant.Assertion{AuthenticatorData: append(partyHash[:], flags, 0, 0, 0, 0), ClientData: client}
	message, hash := slices.Concat(a.AuthenticatorData, clientHash[:]), crypto.Hash(0)
	if _, pure := key.(ed25519.PrivateKey); !pure {
		digest := sha256.Sum256(message)
		message, hash = digest[:], crypto.SHA256
	}
	var err error
	if a.Signature, err = key.Sign(rand.Reader, message, hash); err != nil {
		t.Fatal(err)
	}
	if a.Key, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
		t.Fatal(err)
	}
	return a
}

func TestEveryKindOfPasskeyAsserts(t *testing.T) {
	p256, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	hello, _ := rsa.GenerateKey(rand.Reader, 2048)
	for _, key := range []crypto.Signer{p256, hello, ed25519.NewKeyFromSeed(make([]byte, 32))} {
		a := asserted(t, key, "vault.example.com", 0x1d, clientData(usualClientData))
		if err := a.Check(passkeyOrigin, approveOne); err != nil || !warrant.Assertable(a.Key) {
			t.Errorf("%T: %v", key, err)
		}
		for _, other := range [][]byte{warrant.Challenge([32]byte{1}, false), warrant.Challenge([32]byte{2}, true)} {
			if a.Check(passkeyOrigin, other) == nil {
				t.Errorf("%T: it counts for another decision", key)
			}
		}
		for i, part := range []*[]byte{&a.Key, &a.Signature, &a.AuthenticatorData, &a.ClientData} {
			kept := *part
			if *part = append(slices.Clone(kept), ' '); a.Check(passkeyOrigin, approveOne) == nil {
				t.Errorf("%T: part %d can be changed", key, i)
			}
			*part = kept
		}
	}
}

func TestWhatAPasskeyMustHaveSigned(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, 32))
	with := func(old, changed string) string { return strings.Replace(usualClientData, old, changed, 1) }
	for _, c := range []struct {
		party           string
		flags           byte
		client, refusal string
	}{
		{"vault.example.com", 5, `{"origin":"https:\/\/vault.example.com:7300","x":[1e999],"challenge":"CHALLENGE","type":"webauthn.get"}`, ""},
		{"vault.example.com", 1, usualClientData, "did not verify its user"},
		{"vault.example.com", 4, usualClientData, "did not verify its user"},
		{"example.com", 5, usualClientData, "not made on a page"},
		{"vault.example.com", 5, with("ORIGIN", "https://vault.example.com"), "not made on a page"},
		{"vault.example.com", 5, with("false", "true"), "frame"},
		{"vault.example.com", 5, with("false", "[]"), "frame"},
		{"vault.example.com", 5, with(".get", ".create"), "type"},
		{"vault.example.com", 5, with("type", "Type"), "type"},
		{"vault.example.com", 5, with("{", `{"challenge":"x",`), "not a WebAuthn assertion"},
		{"vault.example.com", 5, with("{", `{"é":1,`), "not a WebAuthn assertion"},
		{"vault.example.com", 5, with("{", "{"+strings.Repeat(" ", warrant.MaxAssertionPart)), "not a WebAuthn assertion"},
		{"vault.example.com", 5, "[]", "not a WebAuthn assertion"},
	} {
		err := asserted(t, key, c.party, c.flags, clientData(c.client)).Check(passkeyOrigin, approveOne)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s, flags %d, %.120s: %v, want %q", c.party, c.flags, c.client, err, c.refusal)
		}
	}
}

func FuzzAnAssertionCountsOnlyWithItsOwnData(f *testing.F) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	good := asserted(f, key, "vault.example.com", 5, clientData(usualClientData))
	f.Add(good.Signature, good.AuthenticatorData, good.ClientData)
	f.Fuzz(func(t *testing.T, signature, data, client []byte) {
		a := warrant.Assertion{Key: good.Key, Signature: signature, AuthenticatorData: data, ClientData: client}
		if a.Check(passkeyOrigin, approveOne) == nil && (!slices.Equal(data, good.AuthenticatorData) || !slices.Equal(client, good.ClientData)) {
			t.Error("it counts")
		}
	})
}
