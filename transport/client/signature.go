package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"math/big"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Format is the encoding of a signature. The zero value is what Sign returns. Only ECDSA has two binary encodings: for other keys DER and Raw are the same.
type Format string

// The formats.
const (
	DER         Format = "der"          // ASN.1, as openssl and X.509 want it
	Raw         Format = "raw"          // r ‖ s at fixed width (IEEE P1363), as WebCrypto and PKCS#11 want it
	JWS         Format = "jws"          // compact, with the message inside (RFC 7515 §7.1); its kid is NAME:VERSION
	DetachedJWS Format = "jws-detached" // compact, without the message (RFC 7515, appendix F)
)

// IsJWS reports whether f is JWS or DetachedJWS.
func (f Format) IsJWS() bool { return f == JWS || f == DetachedJWS }

// maxPayload bounds the message inside a JWS. In base64 it still fits into one call, which Ed25519 and ML-DSA need.
const maxPayload = 512 << 10

// SignatureKey says with which key a message is signed, and how.
type SignatureKey struct {
	Name    string
	Version uint32 // 0: the primary one to sign, any to verify
	Scheme  string // empty: the algorithm's default, or what a JWS names
	Format  Format
	// Digest says that the input is the scheme's digest of the message.
	Digest bool
	// Prehash signs the SHA-512 digest of the input as the message. Ed25519 and ML-DSA need it above 1 MiB. The verifier must do the same.
	Prehash bool
	// Strict makes a verification fail with kind.KeyState wherever it would succeed with a warning, as for a destroyed or held version.
	Strict bool
	// Reason lets a verification accept the signature of a compromised, suspended or locked-down version. The node logs it.
	Reason string
}

func (k SignatureKey) validate() error {
	switch {
	case !slices.Contains([]Format{"", DER, Raw, JWS, DetachedJWS}, k.Format):
		return invalid("there is no signature format %q; there are: der, raw, jws, jws-detached", k.Format)
	case k.Digest && k.Prehash:
		return invalid("a digest is not hashed again; ask for one of the two")
	case k.Format.IsJWS() && (k.Digest || k.Prehash):
		return invalid("a JWS signs its header together with the message, so it needs the message and no digest")
	case k.Scheme == recoverable && k.Format != "" && k.Format != Raw:
		return invalid("scheme %s has only the format raw", recoverable)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return kind.New(kind.InvalidArgument, fmt.Sprintf(format, args...), nil)
}

// suite is one way in which the keys of an algorithm sign.
type suite struct {
	algorithm, scheme string
	jose              string           // "alg" of a JWS
	hash              func() hash.Hash // nil: the HSM needs the whole message
	width             int              // of r and s in bytes, where nodes speak DER
}

const recoverable = "ecdsa-sha256-recoverable"

// suites has each algorithm's default first. A test compares it with package hsm, which the SDK does not link.
var suites = []suite{
	{"ecdsa-p256", "ecdsa-sha256", "ES256", sha256.New, 32},
	{"ecdsa-p384", "ecdsa-sha384", "ES384", sha512.New384, 48},
	{"ecdsa-p521", "ecdsa-sha512", "ES512", sha512.New, 66},
	{"ecdsa-secp256k1", "ecdsa-sha256", "ES256K", sha256.New, 32},
	{"ecdsa-secp256k1", recoverable, "", sha256.New, 0},
	{"bip32-secp256k1", "ecdsa-sha256", "", sha256.New, 32},
	{"bip32-secp256k1", recoverable, "", sha256.New, 0},
	{"rsa", "rsa-pss-sha256", "PS256", sha256.New, 0},
	{"rsa", "rsa-pss-sha384", "PS384", sha512.New384, 0},
	{"rsa", "rsa-pss-sha512", "PS512", sha512.New, 0},
	{"rsa", "rsa-pkcs1-sha256", "RS256", sha256.New, 0},
	{"rsa", "rsa-pkcs1-sha384", "RS384", sha512.New384, 0},
	{"rsa", "rsa-pkcs1-sha512", "RS512", sha512.New, 0},
	{"ed25519", "ed25519", "EdDSA", nil, 0},
	{"ed25519", "ed25519", "Ed25519", nil, 0}, // RFC 9864; fewer libraries read this name
	{"ml-dsa-44", "ml-dsa", "ML-DSA-44", nil, 0},
	{"ml-dsa-65", "ml-dsa", "ML-DSA-65", nil, 0},
	{"ml-dsa-87", "ml-dsa", "ML-DSA-87", nil, 0},
}

// findSuite takes an empty scheme or jose for any.
func findSuite(algorithm, scheme, jose string) (suite, bool) {
	if family(algorithm) == "rsa" && !strings.HasSuffix(algorithm, "-oaep") {
		algorithm = "rsa"
	}
	for _, s := range suites {
		if s.algorithm == algorithm && cmp.Or(scheme, s.scheme) == s.scheme && cmp.Or(jose, s.jose) == s.jose {
			return s, true
		}
	}
	return suite{}, false
}

// signing is a message on its way to be signed or verified.
type signing struct {
	SignatureKey
	suite   suite     // zero where the node needs no help
	primary uint32    // known with the suite
	head    []byte    // the whole message, or more than maxMessage bytes of it
	rest    io.Reader // what follows head
}

// beginSigning looks the key up only if it must: a short message in the node's own format takes one call.
func (c *Client) beginSigning(ctx context.Context, src io.Reader, key SignatureKey) (s signing, err error) {
	s = signing{SignatureKey: key, rest: contextReader{ctx, src}}
	if err := key.validate(); err != nil {
		return s, err
	}
	if key.Prehash {
		h := sha512.New()
		_, err = io.Copy(h, s.rest)
		s.head = h.Sum(nil)
	} else {
		s.head, err = io.ReadAll(io.LimitReader(s.rest, maxMessage+1))
	}
	if err != nil {
		return s, err
	}
	if len(s.head) <= maxMessage {
		if s.rest = bytes.NewReader(nil); key.Format == "" || key.Format == DER {
			return s, nil
		}
	}
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: key.Name})
	if err != nil {
		return s, err
	}
	found, ok := findSuite(reply.GetKey().GetAlgorithm(), key.Scheme, "")
	if !ok {
		return s, invalid("key %s is for %s, which does not sign by %s", key.Name, reply.GetKey().GetAlgorithm(), cmp.Or(key.Scheme, "any scheme"))
	}
	s.suite, s.primary = found, reply.GetKey().GetPrimaryVersion()
	return s, nil
}

// data returns what the node gets: the message, or its digest if it is too long. header is that of a JWS, in base64.
func (s signing) data(header string) (data []byte, prehashed bool, err error) {
	if data = s.head; header != "" {
		data = base64url.AppendEncode([]byte(header+"."), s.head)
	}
	switch {
	case len(data) <= maxMessage || s.Digest:
		return data, s.Digest, nil
	case s.suite.hash == nil:
		return nil, false, kind.New(kind.InvalidArgument, fmt.Sprintf("%s needs the whole message in the node, which takes at most %d bytes; sign its SHA-512 digest (prehash), or use an ECDSA or RSA key", s.suite.algorithm, maxMessage),
			map[string]string{kind.MetaTry: "--prehash, both to sign and to verify (not with a JWS)"})
	}
	h, message := s.suite.hash(), io.MultiReader(bytes.NewReader(s.head), s.rest)
	if header == "" {
		_, err = io.Copy(h, message)
		return h.Sum(nil), true, err
	}
	h.Write([]byte(header + "."))
	encoder := base64.NewEncoder(base64url, h)
	if _, err = io.Copy(encoder, message); err == nil {
		err = encoder.Close()
	}
	return h.Sum(nil), true, err
}

// SignFile signs src of any size with bounded memory. The signature in the reply has key.Format; a JWS is its text.
func (c *Client) SignFile(ctx context.Context, src io.Reader, key SignatureKey) (*vaultpb.SignReply, error) {
	s, err := c.beginSigning(ctx, src, key)
	if err != nil {
		return nil, err
	}
	req := &vaultpb.SignRequest{Name: key.Name, Version: key.Version, Scheme: cmp.Or(key.Scheme, s.suite.scheme)}
	var header, payload string
	if key.Format.IsJWS() {
		req.Version = cmp.Or(key.Version, s.primary) // the header names it, so a rotation must not come between
		// A key's name has no character that JSON escapes.
		header = base64url.EncodeToString(fmt.Appendf(nil, `{"alg":"%s","kid":"%s"}`, s.suite.jose, keyID(key.Name, req.Version)))
	}
	if key.Format == JWS {
		if len(s.head) > maxPayload {
			return nil, invalid("a JWS holds at most %d bytes; use the format jws-detached", maxPayload)
		}
		payload = base64url.EncodeToString(s.head)
	}
	if req.Data, req.Prehashed, err = s.data(header); err != nil {
		return nil, err
	}
	reply, err := c.Sign(ctx, req)
	if err != nil || key.Format == "" || key.Format == DER {
		return reply, err
	}
	if reply.Signature, err = s.suite.raw(reply.GetSignature()); err != nil {
		return nil, err
	}
	if key.Format.IsJWS() {
		reply.Signature = base64url.AppendEncode([]byte(header+"."+payload+"."), reply.GetSignature())
	}
	return reply, nil
}

// VerifyFile checks that signature, in key.Format, is one of src. It answers as Verify does. A JWS may be detached, or must hold exactly src.
func (c *Client) VerifyFile(ctx context.Context, src io.Reader, signature []byte, key SignatureKey) (*vaultpb.VerifyReply, error) {
	s, err := c.beginSigning(ctx, src, key)
	if err != nil {
		return nil, err
	}
	var token jws
	if key.Format.IsJWS() {
		if token, err = parseJWS(signature); err != nil {
			return key.refuse(err.Error())
		}
		if len(token.payload) > 0 && !bytes.Equal(token.payload, s.head) {
			return key.refuse("the JWS holds a message that differs from the input")
		}
		// The caller chooses the key. The header chooses only among that key's schemes (RFC 8725 §3.1).
		named, ok := findSuite(s.suite.algorithm, key.Scheme, token.alg)
		if !ok {
			return key.refuse(fmt.Sprintf("the JWS names the algorithm %.20q, which does not fit the key or the scheme", token.alg))
		}
		s.suite, signature = named, token.signature
	}
	if key.Format != "" && key.Format != DER {
		if signature, err = s.suite.der(signature); err != nil {
			return key.refuse(err.Error())
		}
	}
	req := &vaultpb.VerifyRequest{Name: key.Name, Version: key.Version, Scheme: cmp.Or(key.Scheme, s.suite.scheme), Signature: signature}
	req.Strict, req.Reason = key.Strict, key.Reason
	if req.Data, req.Prehashed, err = s.data(token.header); err != nil {
		return nil, err
	}
	return c.Verify(ctx, req)
}

// VerifyJWS checks a compact JWS and returns the message inside, only if the signature is valid. It does not look at the claims of a JWT,
// such as its expiry.
func (c *Client) VerifyJWS(ctx context.Context, token []byte, key SignatureKey) ([]byte, *vaultpb.VerifyReply, error) {
	parsed, _ := parseJWS(token) // VerifyFile reports the error
	key.Format = JWS
	reply, err := c.VerifyFile(ctx, bytes.NewReader(parsed.payload), token, key)
	if err != nil {
		return nil, reply, err
	}
	return parsed.payload, reply, nil
}

func (k SignatureKey) refuse(why string) (*vaultpb.VerifyReply, error) {
	return verified(&vaultpb.VerifyReply{Key: k.Name, Warning: why}, nil)
}

type ecdsaSignature struct{ R, S *big.Int }

func (s suite) raw(der []byte) ([]byte, error) {
	if s.width == 0 {
		return der, nil
	}
	var sig ecdsaSignature
	if _, err := asn1.Unmarshal(der, &sig); err != nil || max(sig.R.BitLen(), sig.S.BitLen()) > 8*s.width {
		return nil, kind.New(kind.Internal, "the node's answer is no signature of "+s.algorithm, nil)
	}
	return append(sig.R.FillBytes(make([]byte, s.width)), sig.S.FillBytes(make([]byte, s.width))...), nil
}

func (s suite) der(raw []byte) ([]byte, error) {
	if s.width == 0 {
		return raw, nil
	}
	if len(raw) != 2*s.width {
		return nil, fmt.Errorf("a raw signature of %s has %d bytes, and this one has %d", s.algorithm, 2*s.width, len(raw))
	}
	return asn1.Marshal(ecdsaSignature{new(big.Int).SetBytes(raw[:s.width]), new(big.Int).SetBytes(raw[s.width:])})
}

var base64url = base64.RawURLEncoding.Strict()

// jws is a compact JWS that nobody has verified yet.
type jws struct {
	header             string // in base64, as it was signed
	alg                string
	payload, signature []byte
}

func parseJWS(token []byte) (jws, error) {
	text := string(bytes.TrimSpace(token))
	parts := strings.SplitN(text, ".", 4)
	if len(parts) != 3 || len(text) > maxMessage || strings.ContainsAny(text, "\r\n") { // the decoder would skip line ends
		return jws{}, errors.New("a compact JWS is one line of at most 1 MiB, with three parts between dots")
	}
	var decoded [3][]byte
	for i, part := range parts {
		var err error
		if decoded[i], err = base64url.DecodeString(part); err != nil {
			return jws{}, fmt.Errorf("part %d of the JWS is not base64url", i+1)
		}
	}
	t := jws{header: parts[0], payload: decoded[1], signature: decoded[2]}
	var header map[string]json.RawMessage // a struct would take "ALG" for "alg"
	if json.Unmarshal(decoded[0], &header) != nil || json.Unmarshal(header["alg"], &t.alg) != nil || t.alg == "" {
		return jws{}, errors.New("the header of the JWS names no algorithm")
	}
	if header["crit"] != nil || header["b64"] != nil {
		return jws{}, errors.New("the JWS needs an extension (crit, b64), and Conclave knows none")
	}
	return t, nil
}
