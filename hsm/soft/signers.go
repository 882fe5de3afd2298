package soft

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha512"
	"crypto/subtle"
	"slices"

	"filippo.io/edwards25519"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
)

// ecdsaKey signs on a NIST curve, by the one scheme of its algorithm.
type ecdsaKey struct {
	key    *ecdsa.PrivateKey
	scheme hsm.Scheme
}

func openECDSA(curve elliptic.Curve) func(hsm.Algorithm, []byte, []byte, *region) (wiper, error) {
	return func(alg hsm.Algorithm, scalar, _ []byte, _ *region) (wiper, error) {
		key, err := ecdsa.ParseRawPrivateKey(curve, scalar)
		if err != nil {
			return nil, errMaterial
		}
		return &ecdsaKey{key: key, scheme: hsm.SignInput{}.For(alg)}, nil
	}
}

func (e *ecdsaKey) wipe() { wipeECDSA(e.key) }

func (e *ecdsaKey) memory() memory { return memoryOf(e.key) }

// sign is randomised by crypto/ecdsa from key, digest and the system's generator together, so that a weak generator does not
// reveal the key.
func (e *ecdsaKey) sign(in hsm.SignInput) ([]byte, error) {
	return ecdsa.SignASN1(rand.Reader, e.key, in.Hash(e.scheme))
}

// wipeECDSA overwrites the scalar. crypto/ecdsa may have a copy of its own, which dies with the key.
func wipeECDSA(key *ecdsa.PrivateKey) {
	//lint:ignore SA1019 there is no other way to reach the words that hold the scalar
	clear(key.D.Bits())
}

type secp256k1Key struct{ key *k256.PrivateKey }

func openSecp256k1(_ hsm.Algorithm, scalar, _ []byte, _ *region) (wiper, error) {
	key, err := k256.NewPrivateKey(scalar)
	if err != nil {
		return nil, errMaterial
	}
	return &secp256k1Key{key}, nil
}

func (s *secp256k1Key) wipe() { s.key.Wipe() }

func (s *secp256k1Key) memory() memory { return memoryOf(s.key) }

// sign is deterministic (RFC 6979) with low s, and the same r and s in both schemes.
func (s *secp256k1Key) sign(in hsm.SignInput) ([]byte, error) {
	signature := s.key.Sign([k256.Size]byte(in.SHA256()))
	if in.For(hsm.ECDSASecp256k1) == hsm.SchemeECDSASHA256Recoverable {
		return signature.Recoverable(), nil
	}
	return signature.DER(), nil
}

// ed25519Key is on the Go heap: crypto/ed25519 keeps a weak reference to the key it is given, which memory outside the heap
// cannot have.
type ed25519Key struct {
	key ed25519.PrivateKey
	// The two halves of the expanded key (RFC 8032 §5.1.5), for checking signatures.
	scalar edwards25519.Scalar
	prefix [32]byte
}

func openEd25519(_ hsm.Algorithm, seed, _ []byte, _ *region) (wiper, error) {
	expanded := sha512.Sum512(seed)
	defer clear(expanded[:])
	e := &ed25519Key{key: ed25519.NewKeyFromSeed(seed), prefix: [32]byte(expanded[32:])}
	if _, err := e.scalar.SetBytesWithClamping(expanded[:32]); err != nil {
		return nil, err
	}
	return e, nil
}

func (e *ed25519Key) wipe() {
	clear(e.key)
	e.scalar, e.prefix = edwards25519.Scalar{}, [32]byte{}
}

func (e *ed25519Key) memory() memory { return memoryOf(e) }

// maxRehashed is the length in bytes up to which hashing a message again costs less than expanding the key again.
const maxRehashed = 512

// sign does not trust the expanded key that crypto/ed25519 caches by the key's address, because no checksum can reach that copy.
// It checks the signature of a short message, and has the key expanded again for a long one.
func (e *ed25519Key) sign(in hsm.SignInput) ([]byte, error) {
	if len(in.Message) > maxRehashed {
		fresh := slices.Clone(e.key)
		defer clear(fresh)
		return ed25519.Sign(fresh, in.Message), nil
	}
	signature := ed25519.Sign(e.key, in.Message)
	if !e.hasRightScalar(in.Message, signature) {
		return nil, hsm.ErrSignature
	}
	return signature, nil
}

// hasRightScalar computes S = r + k·s again (RFC 8032 §5.1.6). Unlike a verification, that needs no multiplication on the curve.
func (e *ed25519Key) hasRightScalar(message, signature []byte) bool {
	var buffer [2*32 + maxRehashed]byte
	defer clear(buffer[:])
	nonce := sha512.Sum512(append(append(buffer[:0], e.prefix[:]...), message...))
	defer clear(nonce[:])
	challenge := sha512.Sum512(append(append(append(buffer[:0], signature[:32]...), e.key[ed25519.SeedSize:]...), message...))
	var r, k edwards25519.Scalar
	_, err1 := r.SetUniformBytes(nonce[:])
	_, err2 := k.SetUniformBytes(challenge[:])
	return err1 == nil && err2 == nil && subtle.ConstantTimeCompare(r.MultiplyAdd(&k, &e.scalar, &r).Bytes(), signature[32:]) == 1
}

// mldsaKey has one expanded key, with the functions of its parameter set.
type mldsaKey struct {
	signTo func(message, signature []byte) error
	size   int // of a signature, in bytes
	erase  func()
	key    memory
}

// hedged: fresh randomness goes into each signature beside the key, against faults and side channels (FIPS 204 §3.4). It is the
// library's own, from the system's generator.
const hedged = true

func (m *mldsaKey) wipe() { m.erase() }

func (m *mldsaKey) memory() memory { return m.key }

func (m *mldsaKey) sign(in hsm.SignInput) ([]byte, error) {
	signature := make([]byte, m.size)
	if err := m.signTo(in.Message, signature); err != nil {
		return nil, err
	}
	return signature, nil
}
