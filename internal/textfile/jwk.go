package textfile

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// SecretBlock is the PEM block type that Unpack uses for the secret of a symmetric JSON Web Key.
const SecretBlock = "SECRET KEY"

var jwkStart = lazyregexp.New(`(?s)^\s*\{.*"kty"\s*:`)

func isJWK(file []byte) bool {
	text := Unmarked(file)
	defer clear(text)
	return jwkStart.Match(text)
}

// openJWK converts a JSON Web Key (RFC 7517), or a key set with exactly one key, into PEM blocks. If the key is a public key with a
// certificate chain (x5c), openJWK returns the certificates instead of the key.
func openJWK(file []byte) ([]*pem.Block, error) {
	text := Unmarked(file)
	defer clear(text)
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &set); err != nil { // err is dropped because it may quote the secret
		return nil, errors.New("the JSON Web Key is not valid JSON, or the file has more than one")
	}
	for _, one := range set.Keys {
		defer clear(one)
	}
	if len(set.Keys) > 1 {
		return nil, fmt.Errorf("the JSON Web Key Set has %d keys; choose one with: jq '.keys[] | select(.kid == \"KID\")' FILE", len(set.Keys))
	} else if len(set.Keys) == 1 {
		text = set.Keys[0]
	}
	var jwk jose.JSONWebKey
	if err := jwk.UnmarshalJSON(text); err != nil {
		why, own := strings.CutPrefix(err.Error(), "go-jose/go-jose: ")
		if !own {
			why = "a member is malformed"
		}
		return nil, fmt.Errorf("the JSON Web Key cannot be read (%.120s); RSA, P-256, P-384, P-521, Ed25519 and oct keys are supported", why)
	}
	if secret, is := jwk.Key.([]byte); is {
		return []*pem.Block{{Type: SecretBlock, Bytes: secret}}, nil
	}
	if !jwk.IsPublic() {
		if hasMismatchedPublicKey(jwk) {
			return nil, errKeyMismatch
		}
		blocks, err := keyBlock(jwk.Key)
		return append(blocks, certificateBlocks(jwk.Certificates)...), err
	}
	if len(jwk.Certificates) > 0 { // the library has checked that the first certificate matches the key
		return certificateBlocks(jwk.Certificates), nil
	}
	der, err := x509.MarshalPKIXPublicKey(jwk.Key)
	return []*pem.Block{{Type: "PUBLIC KEY", Bytes: der}}, err
}

// hasMismatchedPublicKey reports whether the public key in a JSON Web Key does not belong to the private key beside it. RSA keys are not
// checked here, because go-jose has already checked them.
func hasMismatchedPublicKey(jwk jose.JSONWebKey) bool {
	switch key := jwk.Key.(type) {
	case ed25519.PrivateKey:
		return !bytes.Equal(key, ed25519.NewKeyFromSeed(key.Seed()))
	case *ecdsa.PrivateKey:
		scalar, err := key.Bytes()
		defer clear(scalar)
		derived, bad := ecdsa.ParseRawPrivateKey(key.Curve, scalar)
		return err != nil || bad != nil || !derived.PublicKey.Equal(&key.PublicKey)
	}
	return false
}
