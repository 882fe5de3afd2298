// Package tangkey has the formats and the arithmetic of the Tang protocol on P-256: keys as JWKs, their thumbprints, the signed
// advertisement, and the recovery of a point from two key agreements. It holds no private key and decides nothing about rights.
package tangkey

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/fips140"
	_ "crypto/sha1" // for the thumbprints of old clients
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"github.com/go-jose/go-jose/v4"
)

// MaxJWK bounds a client's point, in bytes of JSON. Clevis sends some 150.
const MaxJWK = 4096

// ErrPoint: what a client sent is not a point that a key can be multiplied with.
var ErrPoint = errors.New("the request is not a JWK with a point on P-256")

const size = 32 // of a coordinate, in bytes

var (
	curve = elliptic.P256()
	text  = base64.RawURLEncoding.EncodeToString
)

// Point is a point on P-256 other than infinity.
type Point struct{ key *ecdsa.PublicKey }

// ParsePublicKey reads a DER SubjectPublicKeyInfo.
func ParsePublicKey(der []byte) (Point, error) {
	parsed, err := x509.ParsePKIXPublicKey(der)
	if key, ok := parsed.(*ecdsa.PublicKey); err == nil && ok && key.Curve == curve {
		return Point{key}, nil
	}
	return Point{}, errors.New("the public key is not on P-256")
}

type jwk struct {
	Algorithm  string   `json:"alg,omitempty"`
	Curve      string   `json:"crv"`
	Operations []string `json:"key_ops,omitempty"`
	Type       string   `json:"kty"`
	X          string   `json:"x"`
	Y          string   `json:"y"`
}

// ParseJWK reads a client's point. Every error is ErrPoint.
func ParseJWK(body []byte) (Point, error) {
	var k jwk
	switch {
	case len(body) > MaxJWK:
		return Point{}, fmt.Errorf("%w: it has %d bytes; the limit is %d", ErrPoint, len(body), MaxJWK)
	case json.Unmarshal(body, &k) != nil:
		return Point{}, fmt.Errorf("%w: it is not a JSON object with the members of a JWK", ErrPoint)
	case k.Type != "EC" || k.Curve != "P-256":
		return Point{}, fmt.Errorf("%w: kty must be EC, and crv must be P-256", ErrPoint)
	case k.Algorithm != "" && k.Algorithm != "ECMR", k.Operations != nil && !slices.Contains(k.Operations, "deriveKey"):
		return Point{}, fmt.Errorf("%w: if they are given, alg must be ECMR, and key_ops must have deriveKey", ErrPoint)
	}
	x, errX := base64.RawURLEncoding.DecodeString(k.X)
	y, errY := base64.RawURLEncoding.DecodeString(k.Y)
	if errX != nil || errY != nil || len(x) != size || len(y) != size {
		return Point{}, fmt.Errorf("%w: x and y must each be %d bytes in base64url", ErrPoint, size)
	}
	return pointAt(new(big.Int).SetBytes(x), new(big.Int).SetBytes(y))
}

func pointAt(x, y *big.Int) (Point, error) {
	encoded := slices.Concat([]byte{4}, x.FillBytes(make([]byte, size)), y.FillBytes(make([]byte, size)))
	key, err := ecdsa.ParseUncompressedPublicKey(curve, encoded)
	if err != nil {
		return Point{}, fmt.Errorf("%w: the point is not on the curve", ErrPoint)
	}
	return Point{key}, nil
}

func (p Point) coordinates() (x, y []byte) {
	encoded, _ := p.key.Bytes() // fails only off the curve
	return encoded[1 : 1+size], encoded[1+size:]
}

// plus adds the point (x, y). It fails if the sum is infinity. Every point here is public or blinded, so timing tells nothing.
func (p Point) plus(x, y *big.Int) (Point, error) {
	px, py := p.coordinates()
	//lint:ignore SA1019 the standard library has no other addition of points
	return pointAt(curve.Add(new(big.Int).SetBytes(px), new(big.Int).SetBytes(py), x, y)) //nolint:staticcheck // as above
}

func (p Point) jwk(algorithm, operation string) jwk {
	x, y := p.coordinates()
	return jwk{Algorithm: algorithm, Curve: "P-256", Operations: []string{operation}, Type: "EC", X: text(x), Y: text(y)}
}

func (p Point) exchangeJWK() jwk { return p.jwk("ECMR", "deriveKey") }

// JWK returns the point as the answer to a recovery.
func (p Point) JWK() ([]byte, error) { return json.Marshal(p.exchangeJWK()) }

// Thumbprint returns the JWK thumbprint with SHA-256 (RFC 7638), by which Clevis names and pins a key.
func (p Point) Thumbprint() string { return p.thumbprint(crypto.SHA256) }

func (p Point) thumbprint(hash crypto.Hash) string {
	sum, _ := (&jose.JSONWebKey{Key: p.key}).Thumbprint(hash) // fails only for other kinds of key
	return text(sum)
}

// HasThumbprint also accepts SHA-1, which earlier releases of Clevis use. It only selects among a machine's own keys.
func (p Point) HasThumbprint(thumbprint string) bool {
	if len(thumbprint) == base64.RawURLEncoding.EncodedLen(crypto.SHA1.Size()) && !fips140.Enabled() {
		return p.thumbprint(crypto.SHA1) == thumbprint
	}
	return p.Thumbprint() == thumbprint
}

// Multiply returns s·X, where s is the private key of public. Agree is ECDH with that key: it takes a DER SubjectPublicKeyInfo, and
// returns only the x coordinate, as devices do. Two points have that coordinate. A second agreement, with X+G, tells them apart:
// s·(X+G) = s·X + public.
func Multiply(public, x Point, agree func(peer []byte) ([]byte, error)) (Point, error) {
	shifted, err := x.plus(curve.Params().Gx, curve.Params().Gy)
	if err != nil {
		return Point{}, fmt.Errorf("%w: it is the negative of the generator", ErrPoint)
	}
	var agreed [2][]byte
	for i, p := range []Point{x, shifted} {
		peer, err := x509.MarshalPKIXPublicKey(p.key)
		if err != nil {
			return Point{}, err
		}
		if agreed[i], err = agree(peer); err != nil {
			return Point{}, err
		}
	}
	for _, parity := range []byte{2, 3} {
		cx, cy := elliptic.UnmarshalCompressed(curve, append([]byte{parity}, agreed[0]...))
		if cx == nil {
			break
		}
		if sum, err := public.plus(cx, cy); err == nil {
			if sumX, _ := sum.coordinates(); slices.Equal(sumX, agreed[1]) {
				return pointAt(cx, cy)
			}
		}
	}
	return Point{}, errors.New("the HSM's two key agreements do not fit the public key")
}

// Advertisement is a JWS over a set of keys, in the JSON serialisation (RFC 7515 §7.2).
type Advertisement struct {
	Payload    string      `json:"payload"`
	Signatures []signature `json:"signatures"`
}

type signature struct {
	Protected string `json:"protected"`
	Signature string `json:"signature"`
}

var protected = text([]byte(`{"alg":"ES256","cty":"jwk-set+json"}`))

// Advertise returns the advertisement of the keys, without a signature. Every signer must sign it.
func Advertise(exchange Point, signers []Point) (*Advertisement, error) {
	keys := []jwk{exchange.exchangeJWK()}
	for _, signer := range signers {
		keys = append(keys, signer.jwk("ES256", "verify"))
	}
	set, err := json.Marshal(map[string][]jwk{"keys": keys})
	return &Advertisement{Payload: text(set)}, err
}

// Message is what each signing key signs with ECDSA and SHA-256.
func (a *Advertisement) Message() []byte { return []byte(protected + "." + a.Payload) }

// Add adds a signature of Message, given in DER.
func (a *Advertisement) Add(der []byte) error {
	var v struct{ R, S *big.Int }
	if _, err := asn1.Unmarshal(der, &v); err != nil || max(v.R.BitLen(), v.S.BitLen()) > 8*size {
		return errors.New("the HSM's output is not an ECDSA signature on P-256")
	}
	raw := slices.Concat(v.R.FillBytes(make([]byte, size)), v.S.FillBytes(make([]byte, size)))
	a.Signatures = append(a.Signatures, signature{protected, text(raw)})
	return nil
}

// JSON returns the JWS. With one signature it has the flattened form, as that of Tang's own server has.
func (a *Advertisement) JSON() ([]byte, error) {
	if len(a.Signatures) != 1 {
		return json.Marshal(a)
	}
	return json.Marshal(struct {
		Payload string `json:"payload"`
		signature
	}{a.Payload, a.Signatures[0]})
}
