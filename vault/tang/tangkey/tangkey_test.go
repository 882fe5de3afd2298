package tangkey_test

import (
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/vault/tang/tangkey"
)

var order, _ = new(big.Int).SetString("ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551", 16)

// times returns the key with the scalar n, and n times the generator.
func times(t testing.TB, n *big.Int) (*ecdh.PrivateKey, tangkey.Point) {
	t.Helper()
	key, err := ecdh.P256().NewPrivateKey(new(big.Int).Mod(n, order).FillBytes(make([]byte, 32)))
	if err != nil {
		t.Fatal(err)
	}
	der, _ := x509.MarshalPKIXPublicKey(key.PublicKey())
	point, err := tangkey.ParsePublicKey(der)
	if err != nil {
		t.Fatal(err)
	}
	return key, point
}

func scalar(seed string, i int) *big.Int {
	sum := sha256.Sum256(fmt.Append(nil, seed, i))
	return new(big.Int).SetBytes(sum[:])
}

func agreeWith(key *ecdh.PrivateKey) func([]byte) ([]byte, error) {
	return func(der []byte) ([]byte, error) {
		parsed, err := x509.ParsePKIXPublicKey(der)
		if err != nil {
			return nil, err
		}
		peer, err := parsed.(*ecdsa.PublicKey).ECDH()
		if err != nil {
			return nil, err
		}
		return key.ECDH(peer)
	}
}

// TestMultiplyFindsTheWholePoint compares s·(x·G) with (s·x)·G, which needs no agreement.
func TestMultiplyFindsTheWholePoint(t *testing.T) {
	for i := range 64 {
		s, x := scalar("server", i), scalar("client", i)
		if i == 0 {
			x = big.NewInt(1) // the generator is added to itself
		}
		key, public := times(t, s)
		_, point := times(t, x)
		_, want := times(t, new(big.Int).Mul(s, x))
		got, err := tangkey.Multiply(public, point, agreeWith(key))
		if err != nil || got.Thumbprint() != want.Thumbprint() {
			t.Fatalf("pair %d: %v", i, err)
		}
	}
}

func TestMultiplyRefuses(t *testing.T) {
	key, public := times(t, scalar("server", 0))
	other, point := times(t, scalar("client", 0))
	_, minusG := times(t, big.NewInt(-1))
	if _, err := tangkey.Multiply(public, minusG, agreeWith(key)); !errors.Is(err, tangkey.ErrPoint) {
		t.Errorf("the negative of the generator: %v", err)
	}
	if _, err := tangkey.Multiply(public, point, agreeWith(other)); err == nil {
		t.Error("the answers of another key were accepted")
	}
}

func goodJWK(t testing.TB) string {
	_, point := times(t, scalar("client", 1))
	text, err := point.JWK()
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestParseJWKRefuses(t *testing.T) {
	good, zero := goodJWK(t), base64.RawURLEncoding.EncodeToString(make([]byte, 32))
	for text, says := range map[string]string{
		"":                                     "not a JSON object",
		good + strings.Repeat(" ", 4096):       "the limit is 4096",
		strings.Replace(good, "256", "521", 1): "P-256",
		strings.Replace(good, "ECMR", "ES256", 1):                          "ECMR",
		strings.Replace(good, "deriveKey", "sign", 1):                      "deriveKey",
		strings.Replace(good, `"x":"`, `"x":"AA`, 1):                       "32 bytes",
		`{"kty":"EC","crv":"P-256","x":"` + zero + `","y":"` + zero + `"}`: "not on the curve",
	} {
		if _, err := tangkey.ParseJWK([]byte(text)); !errors.Is(err, tangkey.ErrPoint) || !strings.Contains(err.Error(), says) {
			t.Errorf("%.200s: %v", text, err)
		}
	}
}

func FuzzAParsedJWKRoundTrips(f *testing.F) {
	f.Add([]byte(goodJWK(f)))
	f.Fuzz(func(t *testing.T, text []byte) {
		point, err := tangkey.ParseJWK(text)
		if err != nil {
			return
		}
		again, _ := point.JWK()
		if back, err := tangkey.ParseJWK(again); err != nil || !back.HasThumbprint(point.Thumbprint()) {
			t.Errorf("%s became %s: %v", text, again, err)
		}
	})
}
