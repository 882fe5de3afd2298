package ethereum

import (
	"math/big"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// batchMethods says of each method of the Disperse contract whether it pays a token, which is then its first argument.
var batchMethods = map[string]bool{
	selector("disperseEther(address[],uint256[])"):               false,
	selector("disperseToken(address,address[],uint256[])"):       true,
	selector("disperseTokenSimple(address,address[],uint256[])"): true,
}

// isBatch reports whether the rules, which may be nil, list the called contract in batches.
func isBatch(r *fsm.WalletRules, t *fsm.Transfer) bool {
	if r == nil {
		return false
	}
	rules := r.Chain(t.ChainID)
	return rules != nil && slices.Contains(rules.Batches, t.Contract)
}

// batchPayments reads a call of a batch contract. Like readToken it accepts only the one encoding that every library writes.
func batchPayments(c Call) (all []fsm.Payment, _ error) {
	const field = "data"
	ofToken, known := batchMethods[c.Method]
	if !known {
		return nil, refused(field, "%s is a batch contract, and %s is neither disperseEther, disperseToken nor disperseTokenSimple",
			c.To, c.Method)
	}
	args, token, first := &arguments{field: field, data: c.Data[selectorSize:]}, "", 0
	if ofToken {
		token, first = spelled(args.address(0)), 1
	}
	// Two offsets are followed by two arrays, each after its length.
	n := (len(args.data)/wordSize - first - 4) / 2
	recipients, amounts := first+2, first+3+n
	is := func(word, want int) bool { return args.number(word).Cmp(big.NewInt(int64(want))) == 0 }
	if n < 1 || len(args.data) != (amounts+1+n)*wordSize || !is(first, recipients*wordSize) || !is(first+1, amounts*wordSize) ||
		!is(recipients, n) || !is(amounts, n) {
		return nil, invalid(field, "a batch needs one amount for each of its recipients, at least one, in the standard encoding")
	}
	value := new(big.Int)
	for i := range n {
		amount := args.number(amounts + 1 + i)
		all = append(all, fsm.Payment{Token: token, To: spelled(args.address(recipients + 1 + i)), Amount: fsm.UnitsOf(amount)})
		if !ofToken {
			value.Add(value, amount)
		}
	}
	if args.err == nil && value.Cmp(c.Value) != 0 { // nothing says who would get the difference
		return nil, invalid("value", "it is %s wei, and the batch pays out %s", c.Value, value)
	}
	return all, args.err
}
