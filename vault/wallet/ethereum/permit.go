package ethereum

import (
	"cmp"
	"math/big"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Allowance is a typed message's permission to move tokens. The wallet sends no transaction for it.
type Allowance struct {
	Token, Spender Address
	Amount         *big.Int
}

// allowances reads the standard messages that move tokens. It goes by the names of types and fields: the contract checks them too,
// since they are hashed into the digest. A message with such a type but without its fields is an error, so it cannot pass uncounted.
func allowances(primaryType string, contract Address, message value) ([]Allowance, error) {
	var r reader
	var all []Allowance
	grant := func(token Address, spender string, amount *big.Int) {
		all = append(all, Allowance{token, r.address(message.get(spender)), amount})
	}
	permit2 := func(list value) {
		entries := list.items
		if _, err := list.array(); err != nil {
			entries = []value{list}
		}
		for _, entry := range entries {
			grant(r.address(entry.get("token")), "spender", r.number(entry.get("amount")))
		}
	}
	switch allowed := message.get("allowed"); {
	case primaryType == "Permit" && allowed.given() && !message.get("value").given(): // DAI: all or nothing
		amount := new(big.Int)
		if allowed.token != false {
			amount.Sub(amount.Lsh(big.NewInt(1), 256), big.NewInt(1))
		}
		grant(contract, "spender", amount)
	case primaryType == "Permit": // ERC-2612
		grant(contract, "spender", r.number(message.get("value")))
	case primaryType == "TransferWithAuthorization", primaryType == "ReceiveWithAuthorization": // EIP-3009
		grant(contract, "to", r.number(message.get("value")))
	case primaryType == "PermitSingle", primaryType == "PermitBatch":
		permit2(message.get("details"))
	case strings.HasPrefix(primaryType, "Permit") && strings.HasSuffix(primaryType, "TransferFrom"): // with or without a batch or witness
		permit2(message.get("permitted"))
	case strings.HasPrefix(primaryType, "Permit"):
		return nil, refused("primaryType", "%s is a permit whose amount cannot be counted", primaryType)
	}
	return all, r.err
}

// lastDeadline is the latest time that a permit names, for its signature or for an allowance; zero if it has no end.
func lastDeadline(message value) fsm.Time {
	const distant = 1 << 37 // seconds: the year 6325
	times := []value{message.get("deadline"), message.get("expiry"), message.get("validBefore"), message.get("sigDeadline")}
	for _, entry := range append([]value{message.get("details")}, message.get("details").items...) {
		times = append(times, entry.get("expiration"))
	}
	var last int64 // DAI's expiry of 0 means never
	for _, v := range times {
		if !v.given() {
			continue
		}
		n, err := v.unsigned(256)
		if err != nil || n.Cmp(big.NewInt(distant)) > 0 {
			return 0
		}
		last = max(last, n.Int64())
	}
	if last == 0 {
		return 0
	}
	return fsm.TimeOf(time.Unix(last, 0))
}

// reader reads several values, and keeps the first error.
type reader struct{ err error }

func (r *reader) address(v value) Address {
	a, err := v.address()
	r.err = cmp.Or(r.err, err)
	return a
}

func (r *reader) number(v value) *big.Int {
	n, err := v.unsigned(256)
	r.err = cmp.Or(r.err, err)
	return n
}

func (r *reader) bytes(v value) []byte {
	b, err := v.bytes()
	r.err = cmp.Or(r.err, err)
	return b
}
