package fsm

import (
	"cmp"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Limits and defaults of a wallet's rules.
const (
	// MinWalletPeriod and MaxWalletPeriod bound the sliding window over which a wallet's spending is added up. Each node keeps every
	// transaction of that window in memory.
	MinWalletPeriod = time.Second
	MaxWalletPeriod = 366 * day
	// DefaultCalldata limits the bytes of data in a contract call if a chain's rules set no limit. MaxCalldata is the highest limit that
	// rules can set. A call of that size still fits into a request for approval.
	DefaultCalldata = 4 << 10
	MaxCalldata     = 16 << 10
	// MaxAddresses is the most address indexes that an HD wallet can use. It is the number of unhardened indexes in BIP-32.
	MaxAddresses = 1 << 31

	// maxRules limits the encoded size of a wallet's rules in bytes, because the rules must fit into a request for approval. It is enough
	// for about 600 addresses.
	maxRules       = 30 << 10
	maxDestination = 200 // the longest address, in bytes
	maxSymbol      = 16
)

// The groups of destinations that a Limit can name in place of addresses.
const (
	ToAny = "any" // every address that is not listed in another limit for the same asset
	ToOwn = "own" // the wallet's own addresses
)

// WalletRules say what a wallet may sign. Anything that they do not allow is refused. Replicas compare addresses as text and never parse
// them, so the node that proposes the rules must write each address in its canonical spelling.
type WalletRules struct {
	Period    time.Duration `cbor:"1,keyasint,omitempty"`
	Approvers Approvers     `cbor:"2,keyasint,omitzero"`
	// Rescue is the address to which the wallet can still pay after it has been compromised or deactivated.
	Rescue string `cbor:"3,keyasint,omitempty"`
	// Addresses is the number of address indexes that an HD wallet uses, starting at index 0. It is 0 for a wallet with a single key.
	Addresses uint32       `cbor:"4,keyasint,omitempty"`
	Chains    []ChainRules `cbor:"5,keyasint,omitempty"`
	// Messages lists prefixes. The wallet signs a plain message only if the message starts with one of them.
	Messages []string `cbor:"6,keyasint,omitempty"`

	// DenyLists names the address lists whose addresses the wallet must not pay, call or grant an allowance.
	DenyLists []string `cbor:"7,keyasint,omitempty" level:"3"`
	// StopAfterRefusals stops the wallet once its rules have refused this many requests within one period. If it is 0, refusals never stop
	// the wallet. See CountRefusal.
	StopAfterRefusals uint32 `cbor:"8,keyasint,omitempty" level:"3"`
	// ChangeAddresses restricts change to the address indexes below this number. If it is 0, change can go to every index that the wallet
	// uses.
	ChangeAddresses uint32 `cbor:"9,keyasint,omitempty" level:"3"`

	// Descriptor holds the signers' public keys and the threshold of a multisig wallet. It can be set only once. Only the package
	// vault/wallet parses it.
	Descriptor string `cbor:"100,keyasint,omitempty" level:"3"`
}

// Approvers says who approves a wallet's requests, and how many of them must agree. The zero value means the custodians, and requires as
// many of them as their threshold.
type Approvers struct {
	Group string `cbor:"1,keyasint,omitempty"` // the approvers' group; empty means the custodians
	Count uint32 `cbor:"2,keyasint,omitempty"`

	Passkeys uint32 `cbor:"3,keyasint,omitempty" level:"3"` // how many approvals may come from passkeys; see Approval.Passkeys
}

// ChainRules are the rules for one chain.
type ChainRules struct {
	ChainID     uint64     `cbor:"1,keyasint,omitempty"` // 0 if the wallet's family has no chain ids, as with Bitcoin
	Native      string     `cbor:"2,keyasint,omitempty"` // the symbol of the chain's own coin
	Fees        FeeRules   `cbor:"3,keyasint,omitzero"`
	Tokens      []Asset    `cbor:"4,keyasint,omitempty"`
	Limits      []Limit    `cbor:"5,keyasint,omitempty"`
	Calls       []CallRule `cbor:"6,keyasint,omitempty"`
	TypedData   []CallRule `cbor:"7,keyasint,omitempty"`
	Safes       []string   `cbor:"8,keyasint,omitempty"`
	MaxCalldata uint32     `cbor:"9,keyasint,omitempty"` // the most bytes of data in a contract call; 0 means DefaultCalldata

	// Batches lists contracts that pay many recipients in one call. Such a call is decoded into its payments.
	Batches []string `cbor:"10,keyasint,omitempty" level:"3"`

	// CountedSafes lists the Safe contracts whose payments count against the limits as if the wallet had made them. See Transfer.BySafe.
	CountedSafes []string `cbor:"100,keyasint,omitempty" level:"3"`
}

// FeeRules limit fees, in the chain's own coin.
type FeeRules struct {
	PerTransaction Decimal `cbor:"1,keyasint,omitempty"`
	PerPeriod      Decimal `cbor:"2,keyasint,omitempty"`
	// DataPerByte estimates the fee that a layer 2 chain charges for each byte of a transaction, in addition to gas. An estimate is needed
	// because no field of a transaction bounds that fee.
	DataPerByte Decimal `cbor:"3,keyasint,omitempty"`
}

// Asset is a chain's own coin or a token.
type Asset struct {
	Symbol   string `cbor:"1,keyasint,omitempty"`
	Contract string `cbor:"2,keyasint,omitempty"` // the token's contract; empty for the chain's own coin
	Decimals uint32 `cbor:"3,keyasint,omitempty"`
}

// Limit allows payments of one asset to one group of destinations, up to the given amounts. Two limits for the same asset never share a
// destination, so at most one limit applies to a payment.
type Limit struct {
	Asset          string   `cbor:"1,keyasint,omitempty"` // the asset's symbol
	To             []string `cbor:"2,keyasint,omitempty"` // a list of addresses, or ToAny alone, or ToOwn alone
	PerTransaction Decimal  `cbor:"3,keyasint,omitempty"`
	PerPeriod      Decimal  `cbor:"4,keyasint,omitempty"`
	// ApprovalAfter is a threshold for the total that is paid in one period. A payment that takes the total above it needs approvers.
	ApprovalAfter Decimal `cbor:"5,keyasint,omitempty"`
	// ConfirmedBy is the public key of a second service that must confirm each payment, as a DER SubjectPublicKeyInfo. See Confirmation.
	ConfirmedBy []byte `cbor:"6,keyasint,omitempty"`

	// ApprovalAbove is a threshold for one transaction. A transaction that pays more needs approvers.
	ApprovalAbove Decimal `cbor:"7,keyasint,omitempty" level:"3"`
	// WithoutApproval is the most that can be paid in one period without approvers. Unlike ApprovalAfter, it does not count the payments
	// that approvers have agreed to.
	WithoutApproval Decimal `cbor:"8,keyasint,omitempty" level:"3"`
	// PerClient is the most that any one identity can pay in one period.
	PerClient Decimal `cbor:"9,keyasint,omitempty" level:"3"`
	// PerDestination is the most that can be paid to any one address in one period.
	PerDestination Decimal `cbor:"10,keyasint,omitempty" level:"3"`
	// AllowLists names address lists. If it is set, a limit for ToAny allows payments only to the addresses in those lists.
	AllowLists []string `cbor:"11,keyasint,omitempty" level:"3"`
}

// CallRule allows the wallet to call one method of a contract, or to sign one type of EIP-712 message for the contract.
type CallRule struct {
	Contract string `cbor:"1,keyasint,omitempty"`
	Method   string `cbor:"2,keyasint,omitempty"` // a method's selector with the prefix 0x, or a message's primary type
	Approval bool   `cbor:"3,keyasint,omitempty"`
}

// decodedMethods maps selectors to the contract methods whose calls are always decoded. Such a call is checked against the limits, or as a
// Safe transaction. A CallRule may not list these methods, because the rule would wrongly suggest that it allows them.
var decodedMethods = map[string]string{
	"0xa9059cbb": "transfer", "0x095ea7b3": "approve", "0x39509351": "increaseAllowance", "0x23b872dd": "transferFrom",
	"0xd73dd623": "increaseApproval", "0x6a761202": "execTransaction",
}

// Chain returns the rules for the chain with the given id, or nil if there are none.
func (r *WalletRules) Chain(id uint64) *ChainRules {
	for i := range r.Chains {
		if r.Chains[i].ChainID == id {
			return &r.Chains[i]
		}
	}
	return nil
}

func (c chainView) assets() []Asset { return append([]Asset{c.coin()}, c.Tokens...) }

// asset returns the asset with the given contract address, or the chain's own coin if the address is empty. For a token that the rules do
// not list, the result has the address as its symbol and no decimals, so amounts are in the token's smallest unit.
func (c chainView) asset(contract string) (_ Asset, listed bool) {
	if contract == "" {
		return c.coin(), true
	}
	if i := slices.IndexFunc(c.Tokens, func(a Asset) bool { return a.Contract == contract }); i >= 0 {
		return c.Tokens[i], true
	}
	return Asset{Symbol: contract, Contract: contract}, false
}

func (c chainView) assetNamed(symbol string) (Asset, bool) {
	for _, a := range c.assets() {
		if a.Symbol == symbol {
			return a, true
		}
	}
	return Asset{}, false
}

// limit returns the limit for payments of the asset with the given symbol to the destination to. The destination is an address, ToAny or
// ToOwn. The result is nil if no limit allows such payments.
func (c *ChainRules) limit(symbol, to string) (found *Limit) {
	for i := range c.Limits {
		switch l := &c.Limits[i]; {
		case l.Asset != symbol:
		case slices.Contains(l.To, to):
			return l
		case len(l.To) > 0 && l.To[0] == ToAny && to != ToOwn:
			found = l
		}
	}
	return found
}

// limitOf returns the limit that a payment counts against, or nil if there is none.
func (c chainView) limitOf(p Payment) *Limit {
	a, listed := c.asset(p.Token)
	if !listed {
		return nil
	}
	return c.limit(a.Symbol, p.destination())
}

func (c *ChainRules) calldataLimit() uint32 { return cmp.Or(c.MaxCalldata, DefaultCalldata) }

func findCall(rules []CallRule, contract, method string) (CallRule, bool) {
	if i := slices.IndexFunc(rules, func(r CallRule) bool { return r.Contract == contract && r.Method == method }); i >= 0 {
		return rules[i], true
	}
	return CallRule{}, false
}

func (a Asset) format(n *big.Int) string { return string(decimalOf(n, a.Decimals)) + " " + a.Symbol }

// Check validates the rules for a wallet with the given account. It needs no cluster state, so a client can run it too.
func (r *WalletRules) Check(a Account) error { return r.check(a, isDestination) }

func (r *WalletRules) check(a Account, payable func(string) bool) error {
	family := a.Chain.row()
	switch {
	case family.level == 0:
		return invalid("there are no wallets for %q", clip(string(a.Chain)))
	case r.Period < MinWalletPeriod || r.Period > MaxWalletPeriod || r.Period%time.Millisecond != 0:
		return invalid("period: the rules need a period between %s and 366 days, such as 24h", MinWalletPeriod)
	case r.Approvers.Count > maxQuorum || r.Approvers.Count == 0 && r.Approvers.Group != "":
		return invalid("approvers: count must be between 1 and %d", maxQuorum)
	case a.HD() != (r.Addresses > 0) || r.Addresses > MaxAddresses:
		return invalid("addresses: only an HD wallet has a range of addresses, which has 1 to %d indexes", uint32(MaxAddresses))
	case !family.messages && len(r.Messages) > 0:
		return invalid("messages: a %s wallet signs no messages", family.title)
	case slices.Contains(r.Messages, ""):
		return invalid("messages: an empty beginning would allow every message")
	case r.Rescue != "" && !payable(r.Rescue):
		return invalid("rescue: %q is not an address", clip(r.Rescue))
	case r.StopAfterRefusals > MaxRefusals:
		return invalid("stop_after_refusals may be at most %d", MaxRefusals)
	case r.ChangeAddresses > 0 && (!a.HD() || family.exclusion != byInputs):
		return invalid("change_addresses is only for an HD wallet whose transactions have change")
	case r.Descriptor != "" && !a.Multisig:
		return invalid("descriptor is only for a wallet that was created with the script multisig")
	}
	if err := checkListNames("deny_lists", r.DenyLists); err != nil {
		return err
	}
	if size := len(must(encoding.Marshal(r))); size > maxRules {
		return invalid("the rules have %d bytes; the limit is %d, which is about 600 addresses", size, maxRules)
	}
	if err := cmp.Or(validTexts("the beginning of a message", r.Messages), r.Approvers.check()); err != nil {
		return err
	}
	for i := range r.Chains {
		c := &r.Chains[i]
		if r.Chain(c.ChainID) != c {
			return invalid("chains: %s is listed twice", a.Chain.chainName(c.ChainID))
		}
		if err := cmp.Or(family.checkFields(c), a.Chain.view(c).check(payable)); err != nil {
			return invalid("chains[%d]: %v", i, err)
		}
	}
	return nil
}

func (c chainView) check(payable func(string) bool) error {
	switch {
	case c.Fees.PerTransaction == "" || c.Fees.PerPeriod == "":
		return invalid("fees needs per_transaction and per_period, because fees alone can empty a wallet")
	case c.MaxCalldata > MaxCalldata:
		return invalid("max_calldata may be at most %d bytes", MaxCalldata)
	case slices.ContainsFunc(c.Safes, func(s string) bool { return !isAddress(s) }):
		return invalid("safes: each one must be an address")
	case slices.ContainsFunc(c.CountedSafes, func(s string) bool { return !isAddress(s) }):
		return invalid("counted_safes: each one must be an address")
	case slices.ContainsFunc(c.Batches, func(s string) bool { return !isAddress(s) }):
		return invalid("batches: each one must be an address")
	case slices.ContainsFunc(slices.Concat(c.Calls, c.TypedData), func(r CallRule) bool { return slices.Contains(c.Batches, r.Contract) }):
		return invalid("a contract in batches cannot be in calls or typed_data too, because those could spend its allowance uncounted")
	}
	decimals := c.coin().Decimals
	err := cmp.Or(
		c.Fees.PerTransaction.check("fees.per_transaction", decimals), c.Fees.PerPeriod.check("fees.per_period", decimals),
		c.Fees.DataPerByte.check("fees.data_per_byte", decimals), c.checkAssets(), checkCalls("calls", c.Calls),
		checkCalls("typed_data", c.TypedData),
	)
	if err != nil {
		return err
	}
	grouped := map[[2]string]bool{}
	for i, l := range c.Limits {
		if err := l.check(c, grouped, payable); err != nil {
			return invalid("limits[%d]: %v", i, err)
		}
	}
	return nil
}

func (c chainView) checkAssets() error {
	seen := map[string]bool{}
	for i, a := range c.assets() {
		switch {
		case !isName(a.Symbol, maxSymbol):
			return invalid("the symbol %q must have 1 to %d letters, digits, '.', '_' or '-'", clip(a.Symbol), maxSymbol)
		case i > 0 && !isAddress(a.Contract), a.Decimals > maxDecimals:
			return invalid("token %s needs a contract, and at most %d decimals", a.Symbol, maxDecimals)
		case seen[a.Symbol] || seen[a.Contract]:
			return invalid("token %s has the symbol or the contract of another asset", a.Symbol)
		}
		seen[a.Symbol], seen[a.Contract] = true, true
	}
	return nil
}

func checkCalls(field string, rules []CallRule) error {
	for i, r := range rules {
		_, twice := findCall(rules[:i], r.Contract, r.Method)
		switch {
		case !isAddress(r.Contract) || !isWord(r.Method, maxShort):
			return invalid("%s[%d] needs a contract, and a method or type", field, i)
		case decodedMethods[r.Method] != "":
			return invalid("%s[%d]: %s cannot be listed as a call; tokens and limits allow payments, and safes allows Safe transactions",
				field, i, decodedMethods[r.Method])
		case twice:
			return invalid("%s[%d] is listed twice", field, i)
		}
	}
	return nil
}

// check validates the limit. grouped holds the pairs of asset and destination that earlier limits cover. check refuses a pair that is
// already there, and adds this limit's pairs.
func (l Limit) check(c chainView, grouped map[[2]string]bool, payable func(string) bool) error {
	a, known := c.assetNamed(l.Asset)
	switch {
	case !known:
		return invalid("asset %q is neither %s nor one of the tokens", clip(l.Asset), c.coin().Symbol)
	case len(l.To) == 0:
		return invalid("to is missing: give a list of addresses, %s or %s", ToAny, ToOwn)
	case l.PerPeriod+l.ApprovalAfter+l.WithoutApproval == "" && l.ApprovalAbove+l.PerClient+l.PerDestination != "":
		return invalid("a limit also needs per_period, without_approval or approval_after, because any amount can be split up")
	case l.PerPeriod+l.ApprovalAfter+l.WithoutApproval == "":
		return invalid("a limit needs per_period or approval_after, because any amount can be split into small transactions")
	case len(l.AllowLists) > 0 && l.To[0] != ToAny:
		return invalid("allow_lists narrows a limit whose to is %s", ToAny)
	case len(l.ConfirmedBy) > 0 && !warrant.Verifiable(l.ConfirmedBy):
		return invalid("confirmed_by is not an Ed25519, P-256 or P-384 public key")
	}
	for _, to := range l.To {
		if group := to == ToAny || to == ToOwn; group && len(l.To) > 1 || !group && !payable(to) {
			return invalid("to must be a list of addresses, or only %s, or only %s", ToAny, ToOwn)
		}
		if grouped[[2]string{l.Asset, to}] {
			return invalid("%s to %s is listed twice", l.Asset, to)
		}
		grouped[[2]string{l.Asset, to}] = true
	}
	return cmp.Or(l.PerTransaction.check("per_transaction", a.Decimals), l.PerPeriod.check("per_period", a.Decimals),
		l.ApprovalAfter.check("approval_after", a.Decimals), l.ApprovalAbove.check("approval_above", a.Decimals),
		l.WithoutApproval.check("without_approval", a.Decimals), l.PerClient.check("per_client", a.Decimals),
		l.PerDestination.check("per_destination", a.Decimals), checkListNames("allow_lists", l.AllowLists))
}

// isWord reports whether s can be stored as a field of an event. It must be 1 to limit bytes of printable ASCII, without spaces or commas,
// which events use as separators.
func isWord(s string, limit int) bool {
	return s != "" && len(s) <= limit && !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' || r == ',' })
}

// isAddress reports whether s could be an address. It requires s to be longer than any symbol, so that an address cannot be mistaken for an
// asset's symbol, ToAny or ToOwn.
func isAddress(s string) bool { return len(s) > maxSymbol && isWord(s, maxDestination) }

func (a Approvers) group() string { return cmp.Or(a.Group, CustodiansGroup) }
