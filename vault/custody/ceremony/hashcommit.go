package ceremony

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha512"
	"crypto/subtle"
	"fmt"
	"slices"

	"github.com/cloudflare/circl/math/polynomial"
	"github.com/cloudflare/circl/secretsharing"

	"github.com/conclave-vault/conclave/fsm"
)

// A post-quantum deal publishes SHA-384 hashes as its commitments: first the hash of the secret, then the hash of each share. The hashes
// need no blinding value, because a secret or a share has 384 random bits. Each share's hash is followed by an Ed25519 public key. That key
// verifies drills, in which a custodian proves that they still have the share.

// hashes holds the commitments of a post-quantum deal, and its threshold.
type hashes struct {
	all       [][]byte
	threshold int
}

// IsPostQuantum reports whether the commitments belong to a post-quantum deal. Such commitments are hashes, whereas a classical deal has
// Feldman commitments, which are curve points.
func IsPostQuantum(commitments [][]byte) bool {
	return len(commitments) > 0 && len(commitments[0]) == fsm.SecretCommitmentSize
}

func decodeHashes(commitments [][]byte, threshold int) (hashes, error) {
	shares := commitments[1:]
	if threshold < 1 || threshold > len(shares) || len(shares) > MaxCustodians ||
		slices.ContainsFunc(shares, func(c []byte) bool { return len(c) != fsm.ShareCommitmentSize }) {
		return hashes{}, fmt.Errorf("%w: %d commitments for a threshold of %d, or one of a wrong size", ErrDeal, len(commitments), threshold)
	}
	return hashes{commitments, threshold}, nil
}

func hashOf(f frame) []byte {
	defer clear(f)
	sum := sha512.Sum384(f)
	return sum[:]
}

// commitSecret returns the commitment to a secret. It depends only on the secret, so it stays the same when the custodians change.
func commitSecret(secret []byte) []byte {
	return hashOf(newFrame("conclave/v1/ceremony/secret-commitment").bytes(secret))
}

func (h hashes) commit(s Share) ([]byte, error) {
	drill, err := s.drillKey()
	if err != nil {
		return nil, err
	}
	defer clear(drill)
	encoded := s.Encode()
	defer clear(encoded)
	hash := hashOf(newFrame("conclave/v1/ceremony/share-commitment").bytes(h.all[0]).number(h.threshold).bytes(encoded))
	return append(hash, drill[ed25519.SeedSize:]...), nil
}

// drillKey derives from a share the Ed25519 key with which its custodian proves, in a drill, that they still have the share. An
// attacker who can compute discrete logarithms learns this key's scalar. That does not reveal the share, because the scalar is a
// hash of a hash of the share.
func (s Share) drillKey() (ed25519.PrivateKey, error) {
	encoded := s.Encode()
	defer clear(encoded)
	seed, err := hkdf.Key(sha512.New384, encoded, nil, "conclave/v1/ceremony/drill-key", ed25519.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("deriving the drill key of share %d: %w", s.Number, err)
	}
	defer clear(seed)
	return ed25519.NewKeyFromSeed(seed), nil
}

func (h hashes) hasShare(number uint16) bool { return number > 0 && int(number) < len(h.all) }

func (h hashes) verify(s Share, _ secretsharing.Share) bool {
	if !h.hasShare(s.Number) {
		return false
	}
	want, err := h.commit(s)
	return err == nil && subtle.ConstantTimeCompare(want, h.all[s.Number]) == 1
}

func (h hashes) opens(secret Secret) bool {
	return subtle.ConstantTimeCompare(commitSecret(secret), h.all[0]) == 1
}

func (h hashes) strays(p polynomial.LagrangePolynomial) (numbers []uint16) {
	for number := uint16(1); h.hasShare(number); number++ {
		value := valueAt(p, number)
		share := newShare(number, value)
		if !h.verify(share, secretsharing.Share{}) {
			numbers = append(numbers, number)
		}
		clear(value)
		share.Wipe()
	}
	return numbers
}

func (h hashes) prove(s Share, message []byte) ([]byte, error) {
	key, err := s.drillKey()
	if err != nil {
		return nil, err
	}
	defer clear(key)
	return ed25519.Sign(key, message), nil
}

func (h hashes) proves(proof, message []byte, number uint16) bool {
	return h.hasShare(number) && VerifySignature(h.all[number][sha512.Size384:], message, proof) == nil
}

// DealPostQuantum splits a secret into shares as Deal does, but uses hashes as commitments. They hide the secret even from an attacker who
// can compute discrete logarithms. Unlike Feldman commitments, hashes do not prove that the shares lie on one polynomial, so
// DealPostQuantum checks this before it returns.
func DealPostQuantum(secret []byte, threshold, n int) ([]Share, [][]byte, error) {
	shares, _, err := Deal(secret, threshold, n) // Feldman's commitments are dropped
	if err != nil {
		return nil, nil, err
	}
	h := hashes{[][]byte{commitSecret(secret)}, threshold}
	for _, s := range shares {
		c, err := h.commit(s)
		if err != nil {
			return nil, nil, err
		}
		h.all = append(h.all, c)
	}
	again, err := Combine(shares[:threshold], h.all, threshold)
	if again.Wipe(); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrDeal, err)
	}
	return shares, h.all, nil
}
