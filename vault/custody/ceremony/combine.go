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

// Inconsistency reports that a secret was split into shares incorrectly: at least one set of shares is large enough to recover the secret,
// but does not recover it. An Inconsistency holds nothing secret.
type Inconsistency struct {
	// Strays lists the numbers of the shares that do not fit the shares that recovered the secret. It is empty if the
	// secret was not recovered, because right and wrong shares cannot be told apart then.
	Strays []uint16 `json:"stray_shares"`
}

// Describe returns a message that lists the faulty shares by number. If custodians is not nil, it must be in the roster's order, and the
// message also names each share's custodian.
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

// Recover rebuilds a secret from shares. It succeeds if any subset of threshold shares yields the secret. It then checks that all shares of
// the deal fit together, including the shares that were not given. Each given share is first verified against the commitments, so that the
// error can name a bad share.
//
// If the returned Inconsistency is not nil, the caller must report it. The secret may have been recovered nevertheless. If it was not, the
// error is ErrInconsistent, and further shares may help.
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
	// Try each subset of threshold shares. If the shares are consistent, the first subset succeeds. Otherwise there are at most 12,870
	// subsets to try, even with MaxCustodians shares.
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

// Combine recovers a secret as Recover does, but is stricter: it fails with ErrInconsistent if any share of the deal does not fit.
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
	value, _ := y.MarshalBinary() // MarshalBinary only copies the scalar, so it cannot fail
	return value
}
