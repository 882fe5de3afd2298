package ceremony

import (
	"crypto/rand"
	"crypto/sha3"
	"encoding/binary"
	"fmt"
	"log/slog"

	"github.com/cloudflare/circl/group"
	"github.com/cloudflare/circl/math/polynomial"
	"github.com/cloudflare/circl/secretsharing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// curve is P-384: its scalars give the three derived keys 192 bits of security, and it is the strongest of the NIST curves for
// which circl has a fast implementation.
//
//lint:ignore SA1019 a post-quantum deal uses only the scalars; the points serve classical master keys
var curve = group.P384

const (
	// SecretSize is the length of a scalar of P-384 in bytes, big endian.
	SecretSize = 48
	// EntropySize is what each side contributes to a genesis, in bytes: the strength of SHA-256 commitments.
	EntropySize = 32
)

const secretDomain = "conclave/v1/ceremony/secret"

// Secret is the master secret that custodians share: SecretSize bytes, a scalar of P-384 that is not zero. It lives between
// HashToSecret or Combine and the derivation of the master keys; whoever got it calls Wipe. It must not be put into an
// unexported field of a type that may be printed: fmt does not ask such fields.
type Secret []byte

// Wipe overwrites the secret; best effort, since the runtime may have copied it.
func (s Secret) Wipe() { clear(s) }

func (Secret) Format(s fmt.State, v rune)   { hsm.Redacted{}.Format(s, v) }
func (Secret) String() string               { return hsm.Redacted{}.String() }
func (Secret) GoString() string             { return hsm.Redacted{}.GoString() }
func (Secret) LogValue() slog.Value         { return hsm.Redacted{}.LogValue() }
func (Secret) MarshalJSON() ([]byte, error) { return hsm.Redacted{}.MarshalJSON() }
func (Secret) MarshalText() ([]byte, error) { return hsm.Redacted{}.MarshalText() }
func (Secret) MarshalCBOR() ([]byte, error) { return hsm.Redacted{}.MarshalCBOR() }

// HashToSecret mixes the dealing HSM's random with the custodians' entropies, in roster order, into a scalar (RFC 9380
// hash_to_field with expand_message_xmd over SHA-384). One good source among them is enough, and 72 expanded bytes are reduced,
// so the bias of the reduction is below 2^-192. transcript is EntropyTranscript: it ties the secret to one ceremony.
func HashToSecret(device []byte, entropies [][]byte, transcript [32]byte) (Secret, error) {
	if len(device) < EntropySize || len(entropies) == 0 {
		return nil, fmt.Errorf("%w: %d bytes of the HSM and %d contributions", ErrEntropy, len(device), len(entropies))
	}
	for i, e := range entropies {
		if len(e) != EntropySize {
			return nil, fmt.Errorf("%w: contribution %d has %d bytes, not %d", ErrEntropy, i+1, len(e), EntropySize)
		}
	}
	f := newFrame(secretDomain).bytes(device).list(entropies).bytes(transcript[:])
	defer clear(f)
	return encodeSecret(curve.HashToScalar(f, []byte(secretDomain)))
}

func encodeSecret(s group.Scalar) (Secret, error) {
	if s.IsZero() {
		// Zero would be shared as "no secret at all"; it cannot happen by chance.
		return nil, fmt.Errorf("%w: the secret is zero", ErrDeal)
	}
	return s.MarshalBinary()
}

// decodeScalar accepts one encoding per scalar: SecretSize bytes, below the group order.
func decodeScalar(b []byte) (group.Scalar, bool) {
	s := curve.NewScalar()
	if len(b) != SecretSize || s.UnmarshalBinary(b) != nil {
		return nil, false
	}
	return s, true
}

// ShareSize is the length of an encoded share: the number as 16 bits big endian, then the scalar.
const ShareSize = 2 + SecretSize

// Share is one custodian's share: the value of the dealt polynomial at Number, which is the custodian's place in the roster,
// from 1. Copies share their value: Wipe ends them all.
type Share struct {
	hsm.Redacted
	Number uint16
	value  *shareValue
}

// shareValue is reached over two pointers. In someone's unexported field Format is not asked: there fmt prints a pointer as an
// address, but follows one of them when the verb is a wrong one, as %s.
type shareValue struct{ scalar *[SecretSize]byte }

// Encode returns the share's ShareSize bytes, which the caller wipes.
func (s Share) Encode() []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, ShareSize), s.Number)
	if s.value == nil {
		return append(b, make([]byte, SecretSize)...)
	}
	return append(b, s.value.scalar[:]...)
}

// DecodeShare reads an encoded share. It says that the bytes are a share, not that it is a right one: that is Verify.
func DecodeShare(b []byte) (Share, error) {
	if len(b) != ShareSize {
		return Share{}, fmt.Errorf("%w: %d bytes, not %d", ErrShare, len(b), ShareSize)
	}
	if _, ok := decodeScalar(b[2:]); !ok {
		return Share{}, fmt.Errorf("%w: the value is not a scalar", ErrShare)
	}
	n := binary.BigEndian.Uint16(b)
	if n == 0 || n > MaxCustodians {
		return Share{}, fmt.Errorf("%w: number %d is not in 1…%d", ErrShare, n, MaxCustodians)
	}
	return newShare(n, b[2:]), nil
}

func newShare(number uint16, value []byte) Share {
	scalar := new([SecretSize]byte)
	copy(scalar[:], value)
	return Share{Number: number, value: &shareValue{scalar}}
}

// Wipe overwrites the value in every copy of the share; best effort, since the runtime may have copied it.
func (s Share) Wipe() {
	if s.value != nil {
		clear(s.value.scalar[:])
	}
}

// MaxCustodians bounds the number of shares as fsm bounds rosters: one share for each custodian.
const MaxCustodians = fsm.MaxCustodians

// CommitmentSize is the length of a Feldman commitment: a compressed point of P-384.
const CommitmentSize = 1 + SecretSize

const dealDomain = "conclave/v1/ceremony/deal"

// Deal splits secret into n shares, of which any threshold recover it and fewer tell nothing, and commits to the polynomial with
// threshold points (Feldman's verifiable secret sharing). Share i+1 is at index i. The commitments hide the secret
// computationally only.
func Deal(secret []byte, threshold, n int) ([]Share, [][]byte, error) {
	if threshold < 1 || threshold > n || n > MaxCustodians {
		return nil, nil, fmt.Errorf("%w: %d of %d shares, at most %d", ErrDeal, threshold, n, MaxCustodians)
	}
	s, ok := decodeScalar(secret)
	if !ok || s.IsZero() {
		return nil, nil, fmt.Errorf("%w: the secret is not a scalar of P-384", ErrDeal)
	}
	// circl counts the shares that are useless together: its t is threshold − 1.
	sharing := secretsharing.New(coefficients(secret), uint(threshold-1), s)
	//lint:ignore SA1019 a classical master key still needs it; a new one has hashes as commitments
	commitments, err := encodeCommitments(sharing.CommitSecret())
	if err != nil {
		return nil, nil, err
	}
	if len(commitments) != threshold {
		// A leading coefficient of zero would lower the threshold; it cannot happen by chance.
		return nil, nil, fmt.Errorf("%w: the polynomial has %d coefficients, not %d", ErrDeal, len(commitments), threshold)
	}
	shares, err := encodeShares(sharing.Share(uint(n)))
	return shares, commitments, err
}

// coefficients is the source of the polynomial: the system's random, hedged with the secret. With the system's random alone, a
// bad generator on the dealing node would let a single share reveal the secret, however well the secret itself was mixed.
func coefficients(secret []byte) *sha3.SHAKE {
	var fresh [EntropySize]byte
	_, _ = rand.Read(fresh[:]) // never fails (crypto/rand)
	f := newFrame(dealDomain).bytes(secret).bytes(fresh[:])
	defer clear(f)
	defer clear(fresh[:])
	x := sha3.NewSHAKE256()
	_, _ = x.Write(f) // a hash never fails
	return x
}

func encodeCommitments(points []group.Element) ([][]byte, error) {
	out := make([][]byte, len(points))
	for i, p := range points {
		b, err := p.MarshalBinaryCompress()
		if err != nil {
			return nil, fmt.Errorf("%w: commitment %d: %w", ErrDeal, i, err)
		}
		out[i] = b
	}
	return out, nil
}

func encodeShares(dealt []secretsharing.Share) ([]Share, error) {
	out := make([]Share, len(dealt))
	for i, d := range dealt {
		b, err := d.Value.MarshalBinary()
		if err != nil {
			return nil, fmt.Errorf("%w: share %d: %w", ErrDeal, i+1, err)
		}
		out[i] = newShare(uint16(i+1), b)
		clear(b)
	}
	return out, nil
}

// decodeCommitments takes those of a deal with this threshold: as many points of P-384, compressed, none at infinity.
func decodeCommitments(commitments [][]byte, threshold int) ([]group.Element, error) {
	if threshold < 1 || threshold > MaxCustodians || len(commitments) != threshold {
		return nil, fmt.Errorf("%w: %d commitments for a threshold of %d", ErrDeal, len(commitments), threshold)
	}
	points := make([]group.Element, len(commitments))
	for i, c := range commitments {
		// The length leaves out the uncompressed form and the point at infinity: one encoding per commitment.
		p := curve.NewElement()
		if len(c) != CommitmentSize || p.UnmarshalBinary(c) != nil || p.IsIdentity() {
			return nil, fmt.Errorf("%w: commitment %d is not a compressed point of P-384", ErrDeal, i)
		}
		points[i] = p
	}
	return points, nil
}

// commitment is what a deal has published, in either form.
type commitment interface {
	// verify reports whether a share is of the deal; point is the same share as circl wants it.
	verify(s Share, point secretsharing.Share) bool
	// opens reports whether a secret is the deal's.
	opens(Secret) bool
	// strays lists the dealt shares that are not on a polynomial through verified shares.
	strays(polynomial.LagrangePolynomial) []uint16
	// prove and proves are the two sides of a drill.
	prove(s Share, message []byte) ([]byte, error)
	proves(proof, message []byte, number uint16) bool
}

func decodeDeal(commitments [][]byte, threshold int) (commitment, error) {
	if IsPostQuantum(commitments) {
		return decodeHashes(commitments, threshold)
	}
	points, err := decodeCommitments(commitments, threshold)
	return feldman(points), err
}

// feldman commits to the coefficients of the polynomial.
type feldman []group.Element

func (f feldman) verify(_ Share, point secretsharing.Share) bool {
	//lint:ignore SA1019 a classical master key still needs it; a new one has hashes as commitments
	return secretsharing.Verify(uint(len(f)-1), point, secretsharing.SecretCommitment(f))
}

func (f feldman) opens(secret Secret) bool {
	s, ok := decodeScalar(secret)
	return ok && curve.NewElement().MulGen(s).IsEqual(f[0])
}

// strays finds none: the commitments define one polynomial, and a share verifies only if it lies on it.
func (feldman) strays(polynomial.LagrangePolynomial) []uint16 { return nil }

// Verify tells whether the share is one of the deal that the commitments belong to.
func (s Share) Verify(commitments [][]byte, threshold int) error {
	deal, err := decodeDeal(commitments, threshold)
	if err != nil {
		return err
	}
	_, err = s.verify(deal)
	return err
}

// verify is Verify on decoded commitments; it returns the share as circl wants it.
func (s Share) verify(deal commitment) (secretsharing.Share, error) {
	bad := fmt.Errorf("%w: share %d", ErrShare, s.Number)
	if s.value == nil || s.Number == 0 || s.Number > MaxCustodians {
		return secretsharing.Share{}, bad
	}
	value, ok := decodeScalar(s.value.scalar[:])
	if !ok {
		return secretsharing.Share{}, bad
	}
	share := secretsharing.Share{ID: curve.NewScalar().SetUint64(uint64(s.Number)), Value: value}
	if !deal.verify(s, share) {
		return secretsharing.Share{}, bad
	}
	return share, nil
}

func verifyAll(shares []Share, deal commitment) ([]secretsharing.Share, error) {
	seen := make(map[uint16]bool, len(shares))
	out := make([]secretsharing.Share, 0, len(shares))
	for _, s := range shares {
		if seen[s.Number] {
			return nil, fmt.Errorf("%w: share %d", ErrDuplicateShare, s.Number)
		}
		seen[s.Number] = true
		v, err := s.verify(deal)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}
