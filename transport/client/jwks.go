package client

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// JWKS returns the public keys of a signing key as a JSON Web Key Set (RFC 7517). Each "kid" is NAME:VERSION, as in [JWTSigner] and
// the format [JWS].
//
// The set has the active and deactivated versions, and pre-active versions, which verifiers should know before they sign.
// It omits versions that are finished, compromised (also under another name), suspended, scheduled for destruction or destroyed.
// It is empty while the key is suspended, held or locked down. An empty set is not an error, because it must
// replace the published one.
func (k Keys) JWKS(ctx context.Context, name string) (json.RawMessage, error) {
	return JWKS(ctx, k.client, name)
}

// JWKS is [Keys.JWKS] for any connection to a cluster. Nodes and agents serve its result at GET /api/v1/keys/NAME:jwks.
func JWKS(ctx context.Context, conn grpc.ClientConnInterface, name string) (json.RawMessage, error) {
	catalog := vaultpb.NewKeysClient(conn)
	reply, err := catalog.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	if err != nil {
		return nil, err
	}
	s, err := jwsSuite(reply.GetKey(), "")
	if err != nil {
		return nil, err
	}
	keys := []map[string]string{}
	for _, version := range trustedVersions(reply) {
		public, err := catalog.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: name, Version: version})
		if err != nil {
			return nil, err
		}
		key, err := s.jwk(public.GetPem())
		if err != nil {
			return nil, kind.New(kind.Internal, fmt.Sprintf("reading the public key of version %d of %s: %v", version, name, err), nil)
		}
		key["kid"], key["use"] = keyID(public.GetKey(), version), "sig"
		keys = append(keys, key)
	}
	return json.Marshal(map[string][]map[string]string{"keys": keys})
}

// trustedVersions returns the versions that belong in a JWKS. A state that this release does not know is not trusted.
func trustedVersions(reply *vaultpb.KeyReply) (versions []uint32) {
	key := reply.GetKey()
	if key.GetHeld() || key.GetLockdown() != "" {
		return nil
	}
	// A pre-active version has no suspension of its own, and shares that of the primary version.
	keySuspended := slices.ContainsFunc(key.GetVersions(), func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() == key.GetPrimaryVersion() && v.GetSuspendedIndex() != 0
	})
	for _, v := range key.GetVersions() {
		state := KeyState(v.GetState())
		usable := state == KeyActive || state == KeyDeactivated || (state == KeyPreActive && !keySuspended)
		usable = usable && !v.GetFinish().GetFinished()
		if usable && v.GetSuspendedIndex() == 0 && !slices.Contains(reply.GetStolenTwins(), v.GetVersion()) {
			versions = append(versions, v.GetVersion())
		}
	}
	return versions
}

var jwkCurves = map[string]string{"ES256": "P-256", "ES384": "P-384", "ES512": "P-521", "ES256K": "secp256k1"}

// jwk converts a SubjectPublicKeyInfo in PEM to the members of a JWK. go-jose and crypto/x509 lack secp256k1 and ML-DSA.
func (s suite) jwk(text string) (map[string]string, error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil, errors.New("it is not in PEM format")
	}
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	if _, err := asn1.Unmarshal(block.Bytes, &info); err != nil {
		return nil, err
	}
	public, encode := info.Key.Bytes, base64url.EncodeToString
	switch family(s.algorithm) {
	case "rsa": // no "alg", because one RSA key signs by several
		key, err := x509.ParsePKCS1PublicKey(public)
		if err != nil {
			return nil, err
		}
		return map[string]string{"kty": "RSA", "n": encode(key.N.Bytes()), "e": encode(big.NewInt(int64(key.E)).Bytes())}, nil
	case "ecdsa":
		if len(public) != 1+2*s.width {
			return nil, errors.New("it is not an uncompressed point")
		}
		x, y := public[1:1+s.width], public[1+s.width:]
		return map[string]string{"kty": "EC", "alg": s.jose, "crv": jwkCurves[s.jose], "x": encode(x), "y": encode(y)}, nil
	case "ed25519": // no "alg", because it has two names
		return map[string]string{"kty": "OKP", "crv": "Ed25519", "x": encode(public)}, nil
	case "ml":
		return map[string]string{"kty": "AKP", "alg": s.jose, "pub": encode(public)}, nil
	}
	return nil, fmt.Errorf("%s has no JWK form", s.algorithm)
}
