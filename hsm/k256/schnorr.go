package k256

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"

	curve "gitlab.com/yawning/secp256k1-voi"
)

// errZero reports a hash that is not a valid scalar. That happens with a probability of about 2^-128 at most.
var errZero = errors.New("k256: a hash gave no valid scalar")

// Taproot returns the key that spends an output which commits to k and to no script (BIP-341, BIP-86). The caller wipes it.
func (k *PrivateKey) Taproot() (*PrivateKey, error) {
	output := new(PrivateKey)
	x := withEvenY(&output.d, &k.d)
	if !output.add(taggedHash("TapTweak", x)) {
		output.Wipe()
		return nil, errZero
	}
	return output, nil
}

// SignSchnorr makes the 64-byte signature of BIP-340. Aux should be fresh random bytes, which protect against faults and side
// channels; the nonce is safe without them.
//
// The caller must do the last step of BIP-340's signing, which is to verify the signature. guard.SignForWallet does that with the
// key of the coin's script, and so also finds a wrong derivation, which a check with k itself would miss.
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

// withEvenY sets even to d or -d, whichever gives a point with an even y, and returns that point's x.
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
