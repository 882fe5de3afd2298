package ceremony

import (
	"crypto/subtle"
	"fmt"
	"math/bits"
	"strings"

	"github.com/cloudflare/circl/group"
	"github.com/cloudflare/circl/math/polynomial"
	"github.com/cloudflare/circl/secretsharing"

	"github.com/conclave-vault/conclave/fsm"
)

// Inconsistency reports that some threshold of a deal's shares does not recover its secret. It holds no secret.
type Inconsistency struct {
	// Strays lists the numbers of the shares that do not fit the shares that recovered the secret. It is empty if the
	// secret was not recovered, because right and wrong shares cannot be told apart then.
	Strays []uint16 `json:"stray_shares"`
}

// Describe names the shares by number, and also by custodian if custodians, in the roster's order, is not nil.
func (i Inconsistency) Describe(custodians []fsm.Custodian) string {
	if len(i.Strays) == 0 {
		return "a threshold of valid shares did not recover the master key"
	}
	var shares []string
	for _, number := range i.Strays {
		share := fmt.Sprint("share ", number)
		if number > 0 && int(number) <= len(custodians) {
			share += fmt.Sprintf(" (%s)", custodians[number-1].Name)
		}
		shares = append(shares, share)
	}
	return "the master key cannot be recovered with " + strings.Join(shares, ", ")
}

// Recover returns the secret if any threshold of the given shares leads to it, and checks the whole deal, including the shares
// that were not given. Each given share is verified first, so that the error can name a bad share.
//
// The caller must report an Inconsistency that is not nil. It comes either with the secret, or with
// ErrInconsistent, in which case further shares may help.
func Recover(shares []Share, commitments [][]byte, threshold int) (Secret, *Inconsistency, error) {
	deal, err := decodeDeal(commitments, threshold)
	if err != nil {
		return nil, nil, err
	}
	verified, err := verifyAll(shares, deal)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		for _, s := range verified {
			s.Value.SetUint64(0)
		}
	}()
	if len(verified) < threshold {
		return nil, nil, fmt.Errorf("%w: %d of the %d needed", ErrTooFewShares, len(verified), threshold)
	}
	// A sound deal needs only one subset. With MaxCustodians, an inconsistent deal needs at most 12,870.
	for subset := range uint(1) << len(verified) {
		if bits.OnesCount(subset) != threshold {
			continue
		}
		p := interpolate(verified, subset)
		secret := Secret(valueAt(p, 0))
		if subtle.ConstantTimeCompare(secret, make([]byte, SecretSize)) == 1 || !deal.opens(secret) { // zero is never a valid secret
			secret.Wipe()
			continue
		}
		if strays := deal.strays(p); len(strays) > 0 {
			return secret, &Inconsistency{Strays: strays}, nil
		}
		return secret, nil, nil
	}
	return nil, &Inconsistency{}, fmt.Errorf("%w: each of the %d shares is valid, but the recovered secret does not match "+
		"its commitment; other custodians' shares may work, see: conclave help inconsistent-shares", ErrInconsistent, len(verified))
}

// Combine is Recover for a caller that needs a sound deal: any inconsistency is ErrInconsistent.
func Combine(shares []Share, commitments [][]byte, threshold int) (Secret, error) {
	secret, found, err := Recover(shares, commitments, threshold)
	if err == nil && found != nil {
		secret.Wipe()
		return nil, fmt.Errorf("%w: %s", ErrInconsistent, found.Describe(nil))
	}
	return secret, err
}

// interpolate returns the polynomial through the shares whose indices are the set bits of subset.
func interpolate(shares []secretsharing.Share, subset uint) polynomial.LagrangePolynomial {
	var x, y []group.Scalar
	for i, s := range shares {
		if subset>>i&1 == 1 {
			x, y = append(x, s.ID), append(y, s.Value)
		}
	}
	return polynomial.NewLagrangePolynomial(x, y)
}

// valueAt returns the value of p at x as SecretSize bytes, which the caller must wipe. The intermediate values
// inside circl cannot be wiped.
func valueAt(p polynomial.LagrangePolynomial, x uint16) []byte {
	y := p.Evaluate(curve.NewScalar().SetUint64(uint64(x)))
	defer y.SetUint64(0)
	value, _ := y.MarshalBinary() // it only copies the scalar
	return value
}
