package programs

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/conclave-vault/conclave/interop/rig"
	"github.com/conclave-vault/conclave/transport/client"
)

// checkJWTs has the page's verify.py check tokens of golang-jwt and of the command line, across a rotation and a compromise.
// publish is the page's command that writes the JWKS.
func checkJWTs(t *testing.T, c *rig.Cluster, publish string) {
	t.Setenv("CONCLAVE_ADDR", c.Getenv("CONCLAVE_ADDR"))
	t.Setenv("CONCLAVE_CACERT", c.CACert)
	t.Setenv("CONCLAVE_TOKEN_FILE", filepath.Join(c.Dir, "shop.token"))
	shop, err := client.FromEnv()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = shop.Close() }()
	for alg, algorithm := range map[string]string{"ES256": "", "RS256": "rsa-2048", "EdDSA": "ed25519", "ES256K": "ecdsa-secp256k1"} {
		name := "shop/sessions" // the page has created it
		if algorithm != "" {
			name = "shop/" + algorithm
			c.Run(t, "conclave key create "+name+" --algorithm "+algorithm+" --label users=shop")
		}
		sign := func() string {
			method, err := shop.JWTSigner(t.Context(), name, alg)
			if err != nil {
				t.Fatal(err)
			}
			token := jwt.NewWithClaims(method, jwt.MapClaims{"sub": "ada", "aud": "shop"})
			token.Header["kid"] = method.KeyID()
			text, err := token.SignedString(nil)
			if err != nil {
				t.Fatal(err)
			}
			return text
		}
		verify := "{ " + strings.ReplaceAll(publish, "shop/sessions", name) + "} >&2\n" +
			"/usr/bin/python3 <(sed s/ES256/" + alg + "/ verify.py) <<<"
		accepted := func(token string) {
			t.Helper()
			if got := c.Run(t, verify+token); got != "ada\n" {
				t.Errorf("%s: PyJWT prints %q", alg, got)
			}
		}
		before := sign()
		c.Run(t, "conclave key rotate "+name)
		after := sign()
		accepted(before)
		accepted(after)
		c.Run(t, "conclave key compromise "+name+" --version 1 --reason stolen --funds-moved --yes")
		accepted(after)
		if got := c.Refuses(t, verify+before); !strings.Contains(got, "no key for kid: "+name+":1") {
			t.Errorf("%s: for a compromised version, PyJWT says %s", alg, got)
		}
		if algorithm == "" {
			accepted(c.Run(t, `echo '{"sub": "ada", "aud": "shop"}' | conclave sign shop/sessions --format jws`))
		}
	}
}
