// Package warrant is what clients sign and every replica of the state machine verifies: the warrant for a certificate or an API token, the verdict on a request, a review.
// So no node can make anybody an administrator, or approve anything, whatever it says about its callers.
//
// It is a leaf: state machine and client share it, and with it the forms of tokens and request ids. What a signature allows is the state machine's affair.
package warrant

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"time"
)

// ErrKey: a private key cannot sign a warrant.
var ErrKey = errors.New("the private key of your certificate cannot sign")

// Warrant says which certificate may be recorded, once. The request's id makes it another one each time.
type Warrant struct {
	Issuer  string        // spiffe://CLUSTER/ROLE/NAME, as the issuer's own certificate has it
	Request string        // id of the request that asks for the certificate: a UUIDv7
	Role    string        // of the new certificate, like Name and Key
	Name    string        //
	Key     [32]byte      // SHA-256 of its SubjectPublicKeyInfo
	Life    time.Duration // in whole seconds, from the second in the request's id on
	// Returning says that the holder had certificates before, and none of them is valid any more.
	Returning bool
	// Token is set if the warrant is for an API token. Key is the hash of its secret then, and Life the longest that it can last.
	Token *Terms
}

// DefaultLife of a certificate is short because whoever holds one is somebody.
const DefaultLife = 90 * 24 * time.Hour

// Backdate is how much earlier than its request a certificate begins: it forgives clocks that are a little behind.
const Backdate = 5 * time.Minute

// LifeOf is how long a certificate with these dates was asked for.
func LifeOf(notBefore, notAfter time.Time) time.Duration { return notAfter.Sub(notBefore) - Backdate }

// Signature is a warrant's, with the key that made it.
type Signature struct {
	Key   []byte `cbor:"1,keyasint,omitempty"` // DER SubjectPublicKeyInfo
	Value []byte `cbor:"2,keyasint,omitempty"` // Ed25519, or ECDSA as r and s in the curve's size, one after the other
}

// message is each field behind its length in four bytes: no two lists have the same. The first field says what the message is for.
func message(fields ...string) (m []byte) {
	for _, field := range fields {
		m = append(binary.BigEndian.AppendUint32(m, uint32(len(field))), field...)
	}
	return m
}

func (g Warrant) message() []byte {
	return message(append([]string{
		"conclave/v1/warrant", g.Issuer, g.Request, g.Role, g.Name, hex.EncodeToString(g.Key[:]), strconv.FormatInt(g.Life.Milliseconds(), 10), strconv.FormatBool(g.Returning),
	}, g.Token.fields()...)...)
}

// Serial is the serial number of the one certificate that a warrant is good for. It is positive, and always sixteen bytes long.
func (g Warrant) Serial() [16]byte {
	sum := sha256.Sum256(g.message())
	sum[0] = sum[0]&0x7f | 0x40
	return [16]byte(sum[:16])
}

// scheme is how keys of a kind sign. The prefix is all of the DER SubjectPublicKeyInfo (RFC 5480, RFC 8410) before the key itself, which has one form. So nothing is
// parsed whose rules may be others in the next release of Go: replicas must agree.
type scheme struct {
	prefix string
	curve  elliptic.Curve // nil: Ed25519
	hash   crypto.Hash
	digest func([]byte) []byte
}

const ed25519Prefix = "\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"

// Every kind of key that a client's certificate can have.
var schemes = []scheme{
	{"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00", elliptic.P256(), crypto.SHA256, func(m []byte) []byte { d := sha256.Sum256(m); return d[:] }},
	{"\x30\x76\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22\x03\x62\x00", elliptic.P384(), crypto.SHA384, func(m []byte) []byte { d := sha512.Sum384(m); return d[:] }},
	{ed25519Prefix, nil, 0, func(m []byte) []byte { return m }},
}

// schemeOf finds how a key signs, and the key without what is around it.
func schemeOf(spki []byte) (scheme, []byte, bool) {
	for _, s := range schemes {
		if n := len(s.prefix); len(spki) > n && string(spki[:n]) == s.prefix {
			return s, spki[n:], true
		}
	}
	return scheme{}, nil, false
}

// Verifiable reports whether a DER SubjectPublicKeyInfo is of a kind whose signatures Signature.Verifies checks.
func Verifiable(spki []byte) bool {
	_, _, ok := schemeOf(spki)
	return ok
}

// Sign signs with the private key of the issuer's certificate.
func (g Warrant) Sign(private crypto.PrivateKey) (Signature, error) {
	return Sign(private, g.message())
}

// Sign signs a message of this package with a key, which may be in a device. ErrKey if it cannot.
func Sign(private crypto.PrivateKey, message []byte) (Signature, error) {
	key, ok := private.(crypto.Signer)
	if !ok {
		return Signature{}, fmt.Errorf("%w: it is a %T", ErrKey, private)
	}
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return Signature{}, fmt.Errorf("%w: %w", ErrKey, err)
	}
	s, _, ok := schemeOf(spki)
	if !ok {
		return Signature{}, fmt.Errorf("%w: it is neither P-256 nor P-384 nor Ed25519", ErrKey)
	}
	value, err := key.Sign(rand.Reader, s.digest(message), s.hash)
	if err != nil {
		return Signature{}, fmt.Errorf("%w: %w", ErrKey, err)
	}
	if s.curve != nil {
		if value, err = fixed(value, size(s.curve)); err != nil {
			return Signature{}, fmt.Errorf("%w: its output is not an ECDSA signature: %w", ErrKey, err)
		}
	}
	return Signature{Key: spki, Value: value}, nil
}

// Signs reports whether the signature is one of g by its Key. Whose key that is, the caller must know.
func (s Signature) Signs(g Warrant) bool { return s.Verifies(g.message()) }

// Verifies is Signs for any message of this package.
func (s Signature) Verifies(message []byte) bool {
	by, key, ok := schemeOf(s.Key)
	if !ok {
		return false
	}
	if by.curve == nil {
		return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, message, s.Value)
	}
	public, err := ecdsa.ParseUncompressedPublicKey(by.curve, key)
	half := size(by.curve)
	if err != nil || len(s.Value) != 2*half {
		return false
	}
	return ecdsa.Verify(public, by.digest(message), new(big.Int).SetBytes(s.Value[:half]), new(big.Int).SetBytes(s.Value[half:]))
}

func size(c elliptic.Curve) int { return (c.Params().BitSize + 7) / 8 }

// fixed turns the ASN.1 that a crypto.Signer makes into r and s of a fixed size.
func fixed(der []byte, half int) ([]byte, error) {
	var v struct{ R, S *big.Int }
	if _, err := asn1.Unmarshal(der, &v); err != nil {
		return nil, err
	}
	if v.R.Sign() <= 0 || v.S.Sign() <= 0 || max(v.R.BitLen(), v.S.BitLen()) > 8*half {
		return nil, errors.New("a number is out of range")
	}
	out := make([]byte, 2*half)
	v.R.FillBytes(out[:half])
	v.S.FillBytes(out[half:])
	return out, nil
}
