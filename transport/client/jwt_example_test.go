package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/conclave-vault/conclave/transport/client"
)

func session(ctx context.Context, c *client.Client) (string, error) {
	method, err := c.JWTSigner(ctx, "shop/sessions", "ES256")
	if err != nil {
		return "", err
	}
	token := jwt.NewWithClaims(method, jwt.MapClaims{
		"sub": "ada", "aud": "shop",
		"exp": time.Now().Add(time.Hour).Unix(),
	})
	token.Header["kid"] = method.KeyID()
	return token.SignedString(nil)
}

// Sign a JWT with golang-jwt, and have the cluster check its signature.
func ExampleClient_JWTSigner() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	ctx := context.Background()

	if _, err := c.Keys().Create(ctx, "shop/sessions", "ecdsa-p256", nil); err != nil {
		log.Fatal(err)
	}
	token, err := session(ctx, c)
	if err != nil {
		log.Fatal(err)
	}
	// Strict also refuses the token of a destroyed or held version. Check the returned claims yourself.
	_, reply, err := c.VerifyJWS(ctx, []byte(token), client.SignatureKey{Name: "shop/sessions", Strict: true})
	fmt.Println(reply.GetVersion(), err)
	// Output: 1 <nil>
}
