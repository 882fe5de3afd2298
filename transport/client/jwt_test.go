package client_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func signJWT(t *testing.T, c *client.Client, name, alg string) string {
	t.Helper()
	method, err := c.JWTSigner(t.Context(), name, alg)
	if err != nil {
		t.Fatal(err)
	}
	token := jwt.New(method)
	token.Header["kid"] = method.KeyID()
	text, err := token.SignedString(nil)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// verifyByJWKS verifies as another service would: go-jose reads the set, and golang-jwt's own method checks the signature.
func verifyByJWKS(t *testing.T, c *client.Client, name, token string) error {
	t.Helper()
	var set jose.JSONWebKeySet
	text, err := c.Keys().JWKS(t.Context(), name)
	if err := errors.Join(err, json.Unmarshal(text, &set)); err != nil {
		t.Fatal(err)
	}
	_, err = jwt.Parse(token, func(token *jwt.Token) (any, error) { // any: as in jwt.Keyfunc
		if keys := set.Key(fmt.Sprint(token.Header["kid"])); len(keys) == 1 {
			return keys[0].Key, nil
		}
		return nil, errors.New("the set lacks the kid")
	})
	return err
}

func TestGolangJWTSignsWithEveryAlgorithm(t *testing.T) {
	if testing.Short() {
		t.Skip("it generates an RSA key")
	}
	c, ctx := transporttest.Start(t, "n1").Client(nil), t.Context()
	for name, algs := range map[string][]string{
		"ecdsa-p256": {"ES256"}, "ecdsa-p384": {"ES384"}, "ecdsa-p521": {"ES512"}, "ed25519": {"EdDSA"},
		"rsa-2048": {"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}, "hmac-sha256": nil,
	} {
		if _, err := c.Keys().Create(ctx, name, name, nil); err != nil {
			t.Fatal(err)
		}
		for _, alg := range algs {
			if err := verifyByJWKS(t, c, name, signJWT(t, c, name, alg)); err != nil {
				t.Errorf("%s: %v", alg, err)
			}
		}
		for _, alg := range []string{"none", "HS256", "ES256K"} {
			if _, err := c.JWTSigner(ctx, name, alg); !errors.Is(err, kind.InvalidArgument) {
				t.Errorf("%s as %s: %v", name, alg, err)
			}
		}
	}
}

func TestTheJWKSFollowsTheLifecycle(t *testing.T) {
	c, ctx := transporttest.Start(t, "n1").Client(nil), t.Context()
	if _, err := c.Keys().Create(ctx, "k", "ecdsa-p256", nil); err != nil {
		t.Fatal(err)
	}
	first, err := c.JWTSigner(ctx, "k", "ES256")
	if err != nil {
		t.Fatal(err)
	}
	tokens := []string{signJWT(t, c, "k", "ES256")}
	for range 2 {
		if _, err := c.Keys().Rotate(ctx, "k"); err != nil {
			t.Fatal(err)
		}
		tokens = append(tokens, signJWT(t, c, "k", "ES256"))
	}
	signature, err := first.Sign("input", nil) // still by version 1
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		action  vaultpb.KeyAction
		version uint32 // 0: the whole key
		trusted []int
	}{
		{action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, version: 2, trusted: []int{1, 2, 3}},
		{action: vaultpb.KeyAction_KEY_ACTION_SUSPEND},
		{action: vaultpb.KeyAction_KEY_ACTION_RESUME, trusted: []int{1, 2, 3}},
		{action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, version: 1, trusted: []int{2, 3}},
		{action: vaultpb.KeyAction_KEY_ACTION_DESTROY, version: 2, trusted: []int{3}},
		{action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE},
	} {
		change := &vaultpb.ChangeKeyRequest{Name: "k", Action: step.action, Version: step.version, Reason: "drill"}
		if _, err := c.ChangeKey(ctx, change); err != nil {
			t.Fatalf("%v: %v", change, err)
		}
		for i, token := range tokens {
			_, _, strict := c.VerifyJWS(ctx, []byte(token), client.SignatureKey{Name: "k", Strict: true})
			bySet, want := verifyByJWKS(t, c, "k", token), slices.Contains(step.trusted, i+1)
			if (want && strict != nil) || (bySet == nil) != want {
				t.Errorf("after %v, version %d: the cluster says %v, and the JWKS %v", change, i+1, strict, bySet)
			}
		}
		if err := first.Verify("input", signature, nil); (err == nil) != slices.Contains(step.trusted, 1) {
			t.Errorf("after %v, the signer of version 1 says %v", change, err)
		}
	}
}
