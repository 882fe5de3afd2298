package fsm

import (
	"math/big"
	"strings"
)

// Units is a whole number of an asset's smallest unit, such as wei or satoshi, in decimal digits. The empty Units is zero.
type Units string

// Decimal is an amount as people write it, in the asset's main unit, such as "0.02". When a Decimal is used as a limit, the empty string
// means no limit.
type Decimal string

const (
	// maxDigits is the most digits that Units may have. It leaves room for the largest fee, which is a 256-bit price multiplied by a 64-bit
	// amount of gas.
	maxDigits = 100
	// maxDecimals bounds the decimals of a token, because 10^77 is the largest power of ten that fits in 256 bits.
	maxDecimals = 77
)

// UnitsOf converts n, which must not be negative, to Units.
func UnitsOf(n *big.Int) Units {
	if n.Sign() == 0 {
		return ""
	}
	return Units(n.String())
}

// Int returns the value of a, which must be valid.
func (a Units) Int() *big.Int {
	n, ok := new(big.Int).SetString(string(a), 10)
	if !ok {
		return new(big.Int)
	}
	return n
}

// valid reports whether a is in canonical form: only digits, without leading zeros. Each number has only one valid spelling, so that equal
// transfers have equal hashes.
func (a Units) valid() bool {
	return a == "" || len(a) <= maxDigits && a[0] != '0' && isDigits(string(a))
}

func isDigits(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool { return r < '0' || r > '9' })
}

// check refuses a text that is not an exact amount of an asset with the given number of decimals. Amounts are never rounded.
func (d Decimal) check(what string, decimals uint32) error {
	whole, fraction, hasPoint := strings.Cut(string(d), ".")
	switch {
	case d == "":
	case len(d) > maxDigits || !isDigits(whole) || hasPoint && !isDigits(fraction):
		return invalid("%s: %q is not an amount; write digits with an optional decimal point, such as 0.02", what, clip(string(d)))
	case len(strings.TrimRight(fraction, "0")) > int(decimals):
		return invalid("%s: %s has more than the %d decimals of its asset", what, d, decimals)
	}
	return nil
}

// units converts d to the smallest unit of an asset with the given number of decimals. d must have passed check.
func (d Decimal) units(decimals uint32) *big.Int {
	whole, fraction, _ := strings.Cut(string(d), ".")
	return Units(whole + (fraction + strings.Repeat("0", int(decimals)))[:decimals]).Int()
}

// exceededBy reports whether the amount n, in the asset's smallest unit, is above the limit d. An empty d is never exceeded.
func (d Decimal) exceededBy(n *big.Int, decimals uint32) bool {
	return d != "" && n.Cmp(d.units(decimals)) > 0
}

// atLeastAsStrictAs reports whether the limit d is at least as strict as the other limit.
func (d Decimal) atLeastAsStrictAs(other Decimal, decimals uint32) bool {
	return other == "" || d != "" && !other.exceededBy(d.units(decimals), decimals)
}

// remainingAfter returns what remains of the limit d after n is spent, or "" if d sets no limit.
func (d Decimal) remainingAfter(n *big.Int, decimals uint32) Decimal {
	switch {
	case d == "":
		return ""
	case d.exceededBy(n, decimals):
		return "0"
	}
	return decimalOf(new(big.Int).Sub(d.units(decimals), n), decimals)
}

func decimalOf(n *big.Int, decimals uint32) Decimal {
	digits := n.String()
	digits = strings.Repeat("0", max(0, int(decimals)+1-len(digits))) + digits
	point := len(digits) - int(decimals)
	return Decimal(strings.TrimSuffix(digits[:point]+"."+strings.TrimRight(digits[point:], "0"), "."))
}
