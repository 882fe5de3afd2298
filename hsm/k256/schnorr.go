package k256

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"

	curve "gitlab.com/yawning/secp256k1-voi"
)

// errZero reports a hash that is not a valid scalar. That happens with a probability of about 2^-128 at most.
var errZero = errors.New("k256: a hash gave no valid scalar")

// Taproot returns the private key that spends a Taproot output with the internal key k and no script (BIP-341, BIP-86). The caller must
// wipe the result.
func (k *PrivateKey) Taproot() (*PrivateKey, error) {
	output := new(PrivateKey)
	x := withEvenY(&output.d, &k.d)
	if !output.add(taggedHash("TapTweak", x)) {
		output.Wipe()
		return nil, errZero
	}
	return output, nil
}

// SignSchnorr makes a 64-byte Schnorr signature (BIP-340). aux should be fresh random bytes, which protect against faults and side
// channels. The nonce is safe even if aux is not random.
//
// The caller must verify the signature, which is the last step of signing in BIP-340. guard.SignForWallet does so with the public key in
// the script of the coin that is being spent. That also detects a wrongly derived key, which a verification with k itself would miss.
func (k *PrivateKey) SignSchnorr(digest, aux [Size]byte) ([]byte, error) {
	var d, nonce, s curve.Scalar
	defer d.Zero()
	defer nonce.Zero()
	public := withEvenY(&d, &k.d)

	masked := d.Bytes()
	defer clear(masked)
	subtle.XORBytes(masked, masked, taggedHash("BIP0340/aux", aux[:])[:])
	drawn := taggedHash("BIP0340/nonce", masked, public, digest[:])
	defer clear(drawn[:])
	nonce.SetBytes(drawn)
	if nonce.IsZero() != 0 {
		return nil, errZero
	}
	r := withEvenY(&nonce, &nonce)

	s.SetBytes(taggedHash("BIP0340/challenge", r, public, digest[:]))
	s.Multiply(&s, &d).Add(&s, &nonce)
	return append(r[:Size:Size], s.Bytes()...), nil
}

// withEvenY sets even to the scalar d or to its negation, whichever has a public point with an even y coordinate. It returns the x
// coordinate of that point.
func withEvenY(even, d *curve.Scalar) []byte {
	x, odd := curve.SplitUncompressedPoint(curve.NewIdentityPoint().ScalarBaseMult(d).UncompressedBytes())
	even.ConditionalNegate(d, odd)
	return x
}

func taggedHash(tag string, parts ...[]byte) *[Size]byte {
	prefix := sha256.Sum256([]byte(tag))
	h := sha256.New()
	h.Write(prefix[:])
	h.Write(prefix[:])
	for _, part := range parts {
		h.Write(part)
	}
	return (*[Size]byte)(h.Sum(nil))
}
