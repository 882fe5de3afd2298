package ceremony

import (
	"fmt"

	"github.com/cloudflare/circl/group"
	//lint:ignore SA1019 only the drills of a classical master key use these proofs
	"github.com/cloudflare/circl/zk/dl"
)

// With Feldman's commitments, a drill is a Schnorr proof (RFC 8235) that somebody knows the share whose public point follows
// from them. It tells nothing of the share. With hashes it is a signature: see hashcommit.go.

// proofSize is a compressed point, then a scalar.
const proofSize = CommitmentSize + SecretSize

const proofDomain = "conclave/v1/ceremony/drill"

// Prove makes a proof that counts for one message only (fsm.DrillMessage). ErrShare.
func (s Share) Prove(message []byte, commitments [][]byte, threshold int) ([]byte, error) {
	deal, err := decodeDeal(commitments, threshold)
	if err != nil {
		return nil, err
	}
	return deal.prove(s, message)
}

func (feldman) prove(s Share, message []byte) ([]byte, error) {
	encoded := s.Encode()
	defer clear(encoded)
	value, ok := decodeScalar(encoded[2:])
	if !ok || value.IsZero() {
		return nil, fmt.Errorf("%w: share %d", ErrShare, s.Number)
	}
	// The proof's random is hedged with share and message: the same one in two proofs would give the share away.
	seed := newFrame(proofDomain).bytes(message).bytes(encoded)
	defer clear(seed)
	p := dl.Prove(curve, curve.Generator(), curve.NewElement().MulGen(value), value, []byte(proofDomain), message, coefficients(seed))
	point, err := p.V.MarshalBinaryCompress()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrShare, err)
	}
	scalar, err := p.R.MarshalBinary()
	return append(point, scalar...), err
}

// VerifyProof checks a proof of the share with a number. ErrShare, ErrDeal.
func VerifyProof(proof, message []byte, number uint16, commitments [][]byte, threshold int) error {
	deal, err := decodeDeal(commitments, threshold)
	if err == nil && !deal.proves(proof, message, number) {
		return fmt.Errorf("%w: the proof is not of share %d", ErrShare, number)
	}
	return err
}

func (f feldman) proves(proof, message []byte, number uint16) bool {
	if len(proof) != proofSize || number == 0 {
		return false
	}
	v, err := decodeCommitments([][]byte{proof[:CommitmentSize]}, 1)
	r, ok := decodeScalar(proof[CommitmentSize:])
	return err == nil && ok &&
		dl.Verify(curve, curve.Generator(), publicShare(f, number), dl.Proof{V: v[0], R: r}, []byte(proofDomain), message)
}

// publicShare evaluates the committed polynomial at a number, by Horner's rule.
func publicShare(points []group.Element, number uint16) group.Element {
	at, sum := curve.NewScalar().SetUint64(uint64(number)), points[len(points)-1].Copy()
	for i := len(points) - 2; i >= 0; i-- {
		sum.Mul(sum, at)
		sum.Add(sum, points[i])
	}
	return sum
}
