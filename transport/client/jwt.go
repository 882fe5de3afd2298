package client

import (
	"context"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// JWTSigner signs JWTs with one version of a key. It implements the interface SigningMethod of github.com/golang-jwt/jwt/v5, whose
// own methods for ECDSA and RSA do not accept a crypto.Signer. It is safe for concurrent use.
type JWTSigner struct {
	client  *Client
	ctx     context.Context // of all its calls, because the interface has none
	key     string
	version uint32
	suite   suite
}

// JWTSigner returns a signer for the version of a key that is primary now; see [Client.FollowJWTSigner]. alg is a JWS algorithm
// that fits the key, such as "ES256", "RS256", "PS256" or "EdDSA". The signer works until ctx is done.
func (c *Client) JWTSigner(ctx context.Context, name, alg string) (*JWTSigner, error) {
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	if err != nil {
		return nil, err
	}
	key := reply.GetKey()
	found, err := jwsSuite(key, alg)
	if err != nil {
		return nil, err
	}
	return &JWTSigner{client: c, ctx: ctx, key: key.GetName(), version: key.GetPrimaryVersion(), suite: found}, nil
}

// Alg returns the value for the token's header "alg".
func (s *JWTSigner) Alg() string { return s.suite.jose }

// KeyID returns the value for the token's header "kid", by which a verifier finds the version in [Keys.JWKS].
func (s *JWTSigner) KeyID() string { return keyID(s.key, s.version) }

// Sign returns the signature of a token's encoded header and claims. It ignores the interface's key argument, so pass nil.
func (s *JWTSigner) Sign(input string, _ any) ([]byte, error) {
	reply, err := s.client.Sign(s.ctx, &vaultpb.SignRequest{Name: s.key, Version: s.version, Scheme: s.suite.scheme, Data: []byte(input)})
	if err != nil {
		return nil, err
	}
	return s.suite.raw(reply.GetSignature())
}

// Verify checks a signature of the signer's own version, always as with [SignatureKey].Strict. It ignores the key argument.
// To verify tokens of every version, use [Keys.JWKS] or [Client.VerifyJWS].
func (s *JWTSigner) Verify(input string, signature []byte, _ any) error {
	key := SignatureKey{Name: s.key, Version: s.version, Scheme: s.suite.scheme, Format: Raw, Strict: true}
	_, err := s.client.VerifyFile(s.ctx, strings.NewReader(input), signature, key)
	return err
}

// keyID is the "kid" of a key version, in a JWS and in a JWKS.
func keyID(name string, version uint32) string { return fmt.Sprintf("%s:%d", name, version) }

// jwsSuite returns the suite with which an application's key signs as alg. An empty alg means the key's default.
func jwsSuite(key *vaultpb.Key, alg string) (suite, error) {
	usual, _ := findSuite(key.GetAlgorithm(), "", "")
	found, fits := findSuite(key.GetAlgorithm(), "", alg)
	switch is := key.GetKind(); {
	case key.GetIssues() != "":
		return suite{}, invalid("key %s belongs to a CA or a JWT issuer, which signs by its templates and publishes its own keys", key.GetName())
	case is != "" && is != "ordinary" && is != "public": // a destroyed key has no kind
		return suite{}, invalid("key %s is of the kind %s, and JWTs need an ordinary key", key.GetName(), is)
	case usual.jose == "":
		return suite{}, invalid("key %s is for %s, and JWTs need a signing key pair such as ecdsa-p256", key.GetName(), key.GetAlgorithm())
	case !fits:
		return suite{}, invalid("key %s is for %s, which cannot sign as %.20q; use %s", key.GetName(), key.GetAlgorithm(), alg, usual.jose)
	}
	return found, nil
}
