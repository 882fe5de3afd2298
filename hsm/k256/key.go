package k256

import (
	"errors"
	"math/big"

	decred "github.com/decred/dcrd/dcrec/secp256k1/v4"
	curve "gitlab.com/yawning/secp256k1-voi"
	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/conclave-vault/conclave/hsm"
)

// Size is the length in bytes of a scalar, a coordinate and a digest.
const Size = 32

// ErrScalar reports bytes that are not a private key.
var ErrScalar = errors.New("k256: a private key is an integer of 32 bytes from 1 to n-1")

// PrivateKey is a secp256k1 private key. It is safe for concurrent use until Wipe.
type PrivateKey struct {
	hsm.Redacted
	d curve.Scalar
}

// NewPrivateKey copies a big-endian scalar. It returns ErrScalar if the scalar is out of range.
func NewPrivateKey(scalar []byte) (*PrivateKey, error) {
	if len(scalar) != Size {
		return nil, ErrScalar
	}
	k := new(PrivateKey)
	if _, reduced := k.d.SetBytes((*[Size]byte)(scalar)); reduced|k.d.IsZero() != 0 {
		k.Wipe()
		return nil, ErrScalar
	}
	return k, nil
}

// Wipe overwrites the private scalar. It cannot overwrite the curve library's temporary values, which are left to the garbage collector.
func (k *PrivateKey) Wipe() { k.d.Zero() }

// PublicKey returns the uncompressed point of SEC 1 §2.3.3: 0x04 ‖ x ‖ y.
func (k *PrivateKey) PublicKey() []byte {
	return curve.NewIdentityPoint().ScalarBaseMult(&k.d).UncompressedBytes()
}

// Signature is an ECDSA signature whose S is in the lower half of the group order ("low S").
type Signature struct {
	R, S     [Size]byte // big endian
	Recovery byte       // the recovery id, from 0 to 3 (SEC 1 §4.1.6)
}

// Sign makes the deterministic ECDSA signature of a digest (RFC 6979 with SHA-256).
func (k *PrivateKey) Sign(digest [Size]byte) Signature {
	secret := k.d.Bytes()
	defer clear(secret)
	var e, nonce, r, s curve.Scalar
	defer nonce.Zero()
	e.SetBytes(&digest)
	for attempt := uint32(0); ; attempt++ {
		setNonce(&nonce, secret, digest[:], attempt)
		x, odd := curve.SplitUncompressedPoint(curve.NewIdentityPoint().ScalarBaseMult(&nonce).UncompressedBytes())
		_, reduced := r.SetBytes((*[Size]byte)(x))
		s.Multiply(&r, &k.d).Add(&s, &e).Multiply(&s, nonce.Invert(&nonce))
		if r.IsZero()|s.IsZero() != 0 {
			continue
		}
		high := s.IsGreaterThanHalfN()
		// Negating s is equivalent to negating the nonce, which flips the parity of y in the nonce's point. The recovery id reflects that.
		s.ConditionalNegate(&s, high)
		return Signature{R: [Size]byte(r.Bytes()), S: [Size]byte(s.Bytes()), Recovery: byte(reduced<<1 | (odd ^ high))}
	}
}

// setNonce derives the signature's nonce as in RFC 6979. It uses the generator of the decred library, which consists of HMAC and a
// constant-time range check. The generator of the voi library would first reduce the digest modulo the group order n, and so give other
// nonces for digests of n or more. A caller can choose such a digest, and the bytes of its signature must not change.
func setNonce(nonce *curve.Scalar, secret, digest []byte, attempt uint32) {
	drawn := decred.NonceRFC6979(secret, digest, nil, nil, attempt)
	defer drawn.Zero()
	var b [Size]byte
	defer clear(b[:])
	drawn.PutBytes(&b)
	nonce.SetBytes(&b)
}

// Recoverable returns r ‖ s ‖ v, 65 bytes.
func (s Signature) Recoverable() []byte {
	return append(append(append(make([]byte, 0, 2*Size+1), s.R[:]...), s.S[:]...), s.Recovery)
}

// DER returns SEQUENCE { r INTEGER, s INTEGER } (RFC 3279 §2.2.3).
func (s Signature) DER() []byte {
	var b cryptobyte.Builder
	b.AddASN1(asn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddASN1BigInt(new(big.Int).SetBytes(s.R[:]))
		b.AddASN1BigInt(new(big.Int).SetBytes(s.S[:]))
	})
	return b.BytesOrPanic() // encoding two integers cannot fail
}
