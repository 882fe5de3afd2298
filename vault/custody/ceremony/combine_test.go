package ceremony_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/internal/seed/property"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// misdeal replaces some shares of a deal, and their hashes, by those of other polynomials.
func misdeal(t *testing.T, secret ceremony.Secret, threshold, n int, strays []uint16) ([]ceremony.Share, [][]byte) {
	shares, commitments := dealHashed(t, secret, threshold, n)
	for _, number := range strays {
		others, hashes := dealHashed(t, secret, threshold, n)
		shares[number-1], commitments[number] = others[number-1], hashes[number]
	}
	return shares, commitments
}

func TestCombineRefusesADealThatOnlySomeCanRecover(t *testing.T) {
	shares, commitments := misdeal(t, newSecret(t), 3, 5, []uint16{4, 5})
	for _, given := range [][]ceremony.Share{shares, shares[:3]} {
		if secret, err := ceremony.Combine(given, commitments, 3); secret != nil || !errors.Is(err, ceremony.ErrInconsistent) {
			t.Errorf("%d shares: %v", len(given), err)
		}
	}
}

// Whichever shares are given, in whatever order: an inconsistent deal is always reported, a sound one never is, and the
// secret is recovered exactly if a threshold of the given shares fit.
func TestCombiningJudgesEveryShare(t *testing.T) {
	secret := newSecret(t)
	property.Check(t, func(r *rapid.T) {
		n := rapid.IntRange(2, 7).Draw(r, "custodians")
		threshold := rapid.IntRange(2, min(n, 4)).Draw(r, "threshold")
		strays := rapid.SliceOfNDistinct(rapid.Uint16Range(1, uint16(n)), 0, 2, rapid.ID).Draw(r, "strays")
		slices.Sort(strays)
		shares, commitments := misdeal(t, secret, threshold, n, strays)
		given := rapid.Permutation(shares).Draw(r, "order")[:rapid.IntRange(threshold, n).Draw(r, "given")]
		fitting := slices.DeleteFunc(slices.Clone(given), func(s ceremony.Share) bool { return slices.Contains(strays, s.Number) })

		recovered, found, err := ceremony.Recover(given, commitments, threshold)
		switch {
		case (found != nil) != (len(strays) > 0):
			r.Fatalf("found %v, with the strays %v", found, strays)
		case len(fitting) < threshold:
			if recovered != nil || !errors.Is(err, ceremony.ErrInconsistent) || len(found.Strays) > 0 {
				r.Fatalf("%d fitting shares: found %v, %v", len(fitting), found, err)
			}
		case err != nil || !bytes.Equal(recovered, secret):
			r.Fatalf("%d fitting shares do not recover the secret: %v", len(fitting), err)
		case found != nil && !slices.Equal(found.Strays, strays):
			r.Fatalf("found %v, want %v", found.Strays, strays)
		}
	})
}
