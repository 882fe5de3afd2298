package oidc_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
)

// publish adds the provider with these keys at an address, and returns them as a file.
func (s site) publish(keys ...string) []byte {
	set := []byte(`{"keys": [` + strings.Join(keys, ",") + `]}`)
	address := s.serve(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(set) })
	s.expect(s.trust(fsm.Provider{JWKSURL: address}, oidc.Credentials{}), "")
	return set
}

func (s site) jwk(encoding *base64.Encoding, more string) string {
	return fmt.Sprintf(`{"kty": "RSA", "e": "AQAB", "n": %q, %s}`, encoding.EncodeToString(s.p.SigningKey().N.Bytes()), more)
}

func TestAKeyWorksWhateverItsCertificate(t *testing.T) {
	s := newSite(t, 2)
	keys := []string{s.jwk(base64.StdEncoding, `"use": "sig"`)}
	for _, more := range []string{
		`"x5c": ["AAAA"]`, `"x5c": ["-----BEGIN"]`, `"x5c": "text"`, `"x5t": "AB:CD"`, `"x5t#S256": "AAAA"`, `"x5u": ":"`,
		`"x5c": ["` + base64.StdEncoding.EncodeToString(s.p.Certificate().Raw) + `"]`, // of another key
	} {
		keys = append(keys, s.jwk(base64.RawURLEncoding, more))
	}
	for _, key := range keys {
		file := s.publish(key)
		s.answers(nil, "")
		s.expect(s.trust(fsm.Provider{JWKS: file}, oidc.Credentials{}), "")
		s.answers(nil, "")
	}
}

func TestNoKeyIsSkippedSilently(t *testing.T) {
	s := newSite(t, 2)
	good, forEncryption := s.jwk(base64.RawURLEncoding, `"use": "sig"`), s.jwk(base64.RawURLEncoding, `"use": "enc"`)
	s.publish(good, forEncryption, `{"kty": "EC", "crv": "secp256k1", "kid": "coin"}`, `{"kty": "oct", "k": "c2VjcmV0"}`, `7`)
	s.answers(nil, "")
	got, err := s.node.Logins.SkippedKeys(t.Context(), "sso")
	const want = `key 2 is skipped: it is for encryption
key "coin" is skipped: its type "EC secp256k1" is not supported
key 4 is skipped: it is a private or secret key
key 5 is skipped: it is not a JSON object`
	if err != nil || strings.Join(got, "\n") != want {
		t.Errorf("%q, %v", got, err)
	}
	if got := oidc.SkippedInFile(s.publish(good, forEncryption)); len(got) != 1 {
		t.Errorf("of a file: %q", got)
	}
	s.publish(forEncryption)
	s.answers(nil, "key 1 is skipped: it is for encryption")
}

func FuzzAStoredKeySetReadsBack(f *testing.F) {
	f.Add([]byte(`{"keys": [{"kty": "RSA", "n": "+/8=", "e": "AQAB", "x5c": ["AAAA"]}, {"use": "enc"}]}`))
	f.Add([]byte(`{"keys": [null, 7]}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		oidc.SkippedInFile(file)
		if stored, err := oidc.ReadKeySet(file); err == nil && len(oidc.SkippedInFile(stored)) > 0 {
			t.Errorf("%s is stored as %s", file, stored)
		}
	})
}
