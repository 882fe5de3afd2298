package k256

import (
	"crypto/hmac"
	"crypto/sha512"
	"encoding/binary"
	"errors"

	curve "gitlab.com/yawning/secp256k1-voi"
)

// Hardened is the first hardened index of BIP-32. From this index on, a child key cannot be derived from the parent's public key.
const Hardened = 1 << 31

// ErrChild reports that BIP-32 derivation gives no valid key for an index. That happens with a probability below 2^-127.
var ErrChild = errors.New("k256: this index has no valid child key")

// Master derives the root of a BIP-32 tree from a seed. The caller wipes the key.
func Master(seed []byte) (key *PrivateKey, chainCode [Size]byte, err error) {
	mac := hmac.New(sha512.New, []byte("Bitcoin seed"))
	mac.Write(seed)
	sum := mac.Sum(nil)
	defer clear(sum)
	key, err = NewPrivateKey(sum[:Size])
	return key, [Size]byte(sum[Size:]), err
}

// Derive returns the descendant of k at the given BIP-32 path, and the descendant's chain code. The result is a new key even if the path is
// empty, and the caller must wipe it.
func (k *PrivateKey) Derive(chainCode [Size]byte, path []uint32) (*PrivateKey, [Size]byte, error) {
	child := new(PrivateKey)
	child.d.Set(&k.d)
	for _, index := range path {
		if !child.deriveChildInPlace(&chainCode, index) {
			child.Wipe()
			return nil, [Size]byte{}, ErrChild
		}
	}
	return child, chainCode, nil
}

// deriveChildInPlace replaces k and its chain code with the key and chain code of a child. This is CKDpriv of BIP-32.
func (k *PrivateKey) deriveChildInPlace(chainCode *[Size]byte, index uint32) (valid bool) {
	mac := hmac.New(sha512.New, chainCode[:])
	if index >= Hardened {
		secret := k.d.Bytes()
		defer clear(secret)
		mac.Write([]byte{0})
		mac.Write(secret)
	} else {
		mac.Write(k.CompressedPublicKey())
	}
	mac.Write(binary.BigEndian.AppendUint32(nil, index))
	sum := mac.Sum(nil)
	defer clear(sum)
	copy(chainCode[:], sum[Size:])
	return k.add((*[Size]byte)(sum))
}

// add adds a big-endian number to the key. It fails if the number is not below the group order n, or if the sum is zero.
func (k *PrivateKey) add(number *[Size]byte) (valid bool) {
	var tweak curve.Scalar
	defer tweak.Zero()
	_, reduced := tweak.SetBytes(number)
	return reduced|k.d.Add(&k.d, &tweak).IsZero() == 0
}

// CompressedPublicKey returns the public key as a compressed point of 33 bytes (SEC 1 §2.3.3).
func (k *PrivateKey) CompressedPublicKey() []byte {
	return curve.NewIdentityPoint().ScalarBaseMult(&k.d).CompressedBytes()
}

// Bytes returns a copy of the big-endian scalar, which the caller wipes. It is for importing and recovering a key outside a node.
func (k *PrivateKey) Bytes() []byte { return k.d.Bytes() }
