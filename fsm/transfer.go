package fsm

import (
	"crypto/sha256"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// TransferKind says which rule decides about a transfer, beside the limits on its payments.
type TransferKind string

// These are the kinds of transactions and messages that wallets sign.
const (
	KindTransfer     TransferKind = "transfer"     // payments and allowances, and nothing else
	KindCancellation TransferKind = "cancellation" // it pays only a fee
	KindCall         TransferKind = "call"
	KindSafe         TransferKind = "safe" // a Safe transaction, as an EIP-712 message or in execTransaction
	KindTypedData    TransferKind = "typed-data"
	KindMessage      TransferKind = "message"
	KindBatch        TransferKind = "batch" // a contract in ChainRules.Batches makes the payments

	KindDelegation   TransferKind = "delegation" // see Delegation
	KindUndelegation TransferKind = "undelegation"
)

func (k TransferKind) delegates() bool { return k == KindDelegation || k == KindUndelegation }

var transferKinds = []TransferKind{KindTransfer, KindCancellation, KindCall, KindSafe, KindTypedData, KindMessage, KindBatch}

// Limits of one transfer.
const (
	// MaxPayments is how many payments fit into one event. Approvers can sign about half as many.
	MaxPayments = 500
	// MaxMemo is in bytes.
	MaxMemo = 512

	maxDetails = 24 << 10 // bytes of Transfer.Details together
	maxInputs  = 500
)

// Transfer is what a transaction or a message does, as the node decoded it. It has no nonce, no inputs, no recent block and no
// fee: approvers and a second service sign this, so their signatures survive a fee bump, and outlast a transaction that expires.
type Transfer struct {
	Kind     TransferKind `cbor:"1,keyasint,omitempty"`
	ChainID  uint64       `cbor:"2,keyasint,omitempty"` // 0 in a family without chain ids, and for a plain message
	From     string       `cbor:"3,keyasint,omitempty"` // empty where a fee bump may add an input
	Payments []Payment    `cbor:"4,keyasint,omitempty"` // without change
	Contract string       `cbor:"5,keyasint,omitempty"` // the contract that is called or verifies the message, or the Safe
	Method   string       `cbor:"6,keyasint,omitempty"` // as in CallRule
	Data     []byte       `cbor:"7,keyasint,omitempty"` // the calldata of a call, a plain message, or the digest of a typed one
	Details  []string     `cbor:"8,keyasint,omitempty"` // the fields of a typed message, and the inner call of a Safe
	// Inner lists the payments that a Safe makes. They do not spend the wallet's funds, so they are shown but not counted.
	Inner      []Payment `cbor:"9,keyasint,omitempty"`
	Withdrawal string    `cbor:"10,keyasint,omitempty"` // the id that a second service gave it

	// BySafe says that From is a Safe in ChainRules.CountedSafes, for which the wallet signs as one owner. The nonce is then the Safe's.
	BySafe bool `cbor:"100,keyasint,omitempty" level:"3"`

	Memo       string     `cbor:"110,keyasint,omitempty" level:"3"` // a recipient may credit the payment by it
	Delegation Delegation `cbor:"111,keyasint,omitzero" level:"3"`
}

// Delegation lends the energy that staked coins yield to another address of the wallet, or takes it back. The coins stay with the
// sender, so only the fee counts against a limit.
type Delegation struct {
	To     string `cbor:"1,keyasint,omitempty"` // the node has derived it from the wallet's key
	Staked Units  `cbor:"2,keyasint,omitempty"`
}

// hasValidKind reports whether the kind is known and fits the fields: a delegation has a Delegation and no
// payments, and any other kind has no Delegation.
func (t *Transfer) hasValidKind() bool {
	if t.Kind.delegates() {
		return isAddress(t.Delegation.To) && t.Delegation.Staked.valid() && len(t.Payments) == 0
	}
	return slices.Contains(transferKinds, t.Kind) && t.Delegation == Delegation{}
}

// Payment is an amount that leaves the wallet, or that somebody may take from it.
type Payment struct {
	Token     string          `cbor:"1,keyasint,omitempty"` // its contract; empty: the chain's own coin
	To        string          `cbor:"2,keyasint,omitempty"`
	Amount    Units           `cbor:"3,keyasint,omitempty"`
	Own       bool            `cbor:"4,keyasint,omitempty"` // the node has derived To from the wallet's key
	Allowance AllowanceChange `cbor:"5,keyasint,omitempty"`

	Withdrawal string `cbor:"6,keyasint,omitempty" level:"3"` // its own id, in place of the transfer's
}

// TakenFrom is the prefix of the only detail of a transfer that pays from another address's tokens. That address follows the prefix.
const TakenFrom = "the tokens are taken from "

// Owner is the address whose allowance the transfer draws on; empty if the sender pays.
func (t *Transfer) Owner() string {
	if t.Kind != KindTransfer || len(t.Details) != 1 {
		return ""
	}
	if owner, named := strings.CutPrefix(t.Details[0], TakenFrom); named && isAddress(owner) {
		return owner
	}
	return ""
}

// ReferenceDetail begins each detail of a Solana transfer that names a reference account. The account's address follows.
const ReferenceDetail = "reference "

// References returns the reference accounts of a Solana transfer. A recipient may credit the payment by them, as by a memo.
func (t *Transfer) References() (all []string) {
	if t.Kind != KindTransfer {
		return nil
	}
	for _, detail := range t.Details {
		address, named := strings.CutPrefix(detail, ReferenceDetail)
		if named && isAddress(address) {
			all = append(all, address)
		}
	}
	return all
}

func (p Payment) destination() string {
	if p.Own {
		return ToOwn
	}
	return p.To
}

// revokes reports whether the payment only sets an allowance to zero.
func (p Payment) revokes() bool { return p.Allowance != NoAllowance && p.Amount == "" }

func (p Payment) valid(payable func(string) bool) bool {
	return (p.Token == "" || isAddress(p.Token)) && payable(p.To) && p.Amount.valid() && p.Allowance <= AddsAllowance
}

func (t *Transfer) check(payable func(string) bool) error {
	malformed := func(s string, valid bool) bool { return s != "" && !valid }
	switch {
	case len(t.Payments) > MaxPayments:
		return invalid("the transaction has %d payments; the limit is %d", len(t.Payments), MaxPayments)
	case len(t.Data) > MaxCalldata:
		return invalid("the data has %d bytes; the limit is %d", len(t.Data), MaxCalldata)
	case len(strings.Join(t.Details, " ")) > maxDetails:
		return invalid("the decoded message has more than %d bytes of text, which is the limit", maxDetails)
	case len(t.Memo) > MaxMemo || !utf8.ValidString(t.Memo):
		return invalid("a memo is text in UTF-8 of at most %d bytes", MaxMemo)
	case malformed(t.Withdrawal, isWord(t.Withdrawal, maxShort)):
		return errWithdrawalID()
	case !t.hasValidKind(), malformed(t.From, isAddress(t.From)), malformed(t.Contract, isAddress(t.Contract)),
		malformed(t.Method, isWord(t.Method, maxShort)), len(t.Inner) > MaxPayments,
		slices.ContainsFunc(slices.Concat(t.Payments, t.Inner), func(p Payment) bool { return !p.valid(payable) }):
		return invalid("the decoded transfer is malformed")
	}
	return t.checkWalletWithdrawalIDs()
}

// Hash returns a digest that is the same for transactions that differ only in their nonces, inputs and fees.
func (t *Transfer) Hash() [32]byte { return sha256.Sum256(must(encoding.Marshal(t))) }

// Terms are what the cluster adds to a transfer for its approvers.
type Terms struct {
	Network    string  `cbor:"1,keyasint,omitempty"` // as in Account
	FeeCeiling Units   `cbor:"2,keyasint,omitempty"` // no transaction for the transfer pays more; zero for a message
	Assets     []Asset `cbor:"3,keyasint,omitempty"` // the chain's own coin first, and then the listed tokens that it moves

	Family Family `cbor:"4,keyasint,omitempty" level:"3"` // empty for the families of feature level 2
}

func (t Terms) chain(id uint64) chainView {
	c := t.Family.view(&ChainRules{ChainID: id})
	if len(t.Assets) == 0 {
		return c
	}
	c.Native, c.Tokens = t.Assets[0].Symbol, t.Assets[1:]
	if t.Family != "" { // an approver's program may be older than the family, and must still show the right amounts
		c.family = &family{name: t.Family, coin: t.Assets[0]}
	}
	return c
}

func formatUint(n uint64) string { return strconv.FormatUint(n, 10) }
