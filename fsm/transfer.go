package fsm

import (
	"crypto/sha256"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// TransferKind classifies what a wallet is asked to sign. The kind selects which of the wallet's rules applies, in addition to the limits
// on payments.
type TransferKind string

// These are the kinds of transactions and messages that wallets sign.
const (
	KindTransfer     TransferKind = "transfer"     // makes payments or changes allowances, and does nothing else
	KindCancellation TransferKind = "cancellation" // pays only a fee
	KindCall         TransferKind = "call"
	// KindSafe is a transaction of a Safe (a multisig contract), either as an EIP-712 message or as a call of execTransaction.
	KindSafe      TransferKind = "safe"
	KindTypedData TransferKind = "typed-data"
	KindMessage   TransferKind = "message"
	KindBatch     TransferKind = "batch" // calls a contract listed in ChainRules.Batches, which makes the payments

	KindDelegation   TransferKind = "delegation" // see Delegation
	KindUndelegation TransferKind = "undelegation"
)

func (k TransferKind) changesDelegation() bool { return k == KindDelegation || k == KindUndelegation }

var transferKinds = []TransferKind{KindTransfer, KindCancellation, KindCall, KindSafe, KindTypedData, KindMessage, KindBatch}

// Limits of one transfer.
const (
	// MaxPayments is the largest number of payments in one transfer, which is as many as fit into one event of the lifecycle log. A
	// transfer that approvers must sign can have only about half as many.
	MaxPayments = 500
	// MaxMemo is the largest size of a transfer's memo, in bytes.
	MaxMemo = 512

	maxDetails = 24 << 10 // the largest total size of Transfer.Details, in bytes
	maxInputs  = 500
)

// Transfer describes what a transaction or a message does, as the node decoded it. This description is what approvers sign, and what a
// second service signs to confirm a withdrawal. It deliberately omits the nonce, the inputs, the recent block and the fee. Those signatures
// therefore stay valid when the fee is raised, or when an expired transaction is built again.
type Transfer struct {
	Kind TransferKind `cbor:"1,keyasint,omitempty"`
	// ChainID identifies the blockchain. It is 0 for a plain message, and in a family of blockchains that has no chain ids.
	ChainID uint64 `cbor:"2,keyasint,omitempty"`
	// From is the sending address. It is empty on blockchains where a fee bump may add an input.
	From string `cbor:"3,keyasint,omitempty"`
	// Payments lists what the transaction pays. Change that returns to the wallet is not listed.
	Payments []Payment `cbor:"4,keyasint,omitempty"`
	// Contract is the address of the contract that is called, of the contract that verifies a typed message, or of the Safe.
	Contract string `cbor:"5,keyasint,omitempty"`
	// Method is 0x followed by the selector of a call, or the primary type of a typed message. CallRule.Method has the same form.
	Method string `cbor:"6,keyasint,omitempty"`
	// Data is the calldata of a call, the content of a plain message, or the digest of a typed message.
	Data []byte `cbor:"7,keyasint,omitempty"`
	// Details has further facts as text, such as the fields of a typed message or the call that a Safe will make.
	Details []string `cbor:"8,keyasint,omitempty"`
	// Inner lists the payments that a Safe makes. They do not spend the wallet's funds, so they are shown but not counted.
	Inner []Payment `cbor:"9,keyasint,omitempty"`
	// Withdrawal is the withdrawal id that a second service assigned to the transfer.
	Withdrawal string `cbor:"10,keyasint,omitempty"`

	// BySafe reports that the sender is a Safe, and that the wallet signs as one of the Safe's owners. From is then the Safe's address,
	// which ChainRules.CountedSafes must list, and the transaction uses the Safe's nonce.
	BySafe bool `cbor:"100,keyasint,omitempty" level:"3"`

	// Memo is text that is sent with the payment. The recipient may use it to decide which account to credit.
	Memo       string     `cbor:"110,keyasint,omitempty" level:"3"`
	Delegation Delegation `cbor:"111,keyasint,omitzero" level:"3"`
}

// Delegation describes a transaction that lends energy to another address of the same wallet, or takes it back. Energy is a resource that
// staked coins yield. The coins themselves stay with the sender, so only the fee counts against a limit.
type Delegation struct {
	// To is the address that borrows the energy. The node has derived it from the wallet's key, so it belongs to the wallet.
	To     string `cbor:"1,keyasint,omitempty"`
	Staked Units  `cbor:"2,keyasint,omitempty"`
}

// hasValidKind reports whether the kind is known and fits the fields: a delegation has a Delegation and no
// payments, and any other kind has no Delegation.
func (t *Transfer) hasValidKind() bool {
	if t.Kind.changesDelegation() {
		return isAddress(t.Delegation.To) && t.Delegation.Staked.valid() && len(t.Payments) == 0
	}
	return slices.Contains(transferKinds, t.Kind) && t.Delegation == Delegation{}
}

// Payment is an amount that leaves the wallet. It can also be an allowance, which is an amount that another address may take from the
// wallet.
type Payment struct {
	// Token is the address of the token's contract. It is empty for a payment in the blockchain's own coin.
	Token  string `cbor:"1,keyasint,omitempty"`
	To     string `cbor:"2,keyasint,omitempty"`
	Amount Units  `cbor:"3,keyasint,omitempty"`
	// Own reports that To is one of the wallet's own addresses. The node has checked that by deriving To from the wallet's key.
	Own       bool            `cbor:"4,keyasint,omitempty"`
	Allowance AllowanceChange `cbor:"5,keyasint,omitempty"`

	// Withdrawal is the withdrawal id of this payment alone. It is used instead of Transfer.Withdrawal.
	Withdrawal string `cbor:"6,keyasint,omitempty" level:"3"`
}

// TakenFrom marks a transfer that pays with the tokens of another address. Such a transfer has exactly one entry in Details, which is this
// prefix followed by that address.
const TakenFrom = "the tokens are taken from "

// Owner returns the address whose tokens the transfer spends, using an allowance from that address. It returns "" if the sender pays with
// its own funds.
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

// References returns the reference accounts of a Solana transfer. The recipient may use them, like a memo, to decide which account to
// credit.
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

// Terms holds the facts that the cluster adds to a transfer when it asks for approval.
type Terms struct {
	// Network is a copy of the wallet's Account.Network.
	Network string `cbor:"1,keyasint,omitempty"`
	// FeeCeiling is the highest fee that any transaction for this transfer may pay. It is zero for a message.
	FeeCeiling Units `cbor:"2,keyasint,omitempty"`
	// Assets starts with the blockchain's own coin. The tokens that the transfer moves follow, if the wallet's rules list them.
	Assets []Asset `cbor:"3,keyasint,omitempty"`

	// Family is the wallet's family of blockchains. It is empty for the families that already existed at feature level 2.
	Family Family `cbor:"4,keyasint,omitempty" level:"3"`
}

func (t Terms) chain(id uint64) chainView {
	c := t.Family.view(&ChainRules{ChainID: id})
	if len(t.Assets) == 0 {
		return c
	}
	c.Native, c.Tokens = t.Assets[0].Symbol, t.Assets[1:]
	// Take the coin from the terms. An approver's program may be too old to know this family, and must still show the right amounts.
	if t.Family != "" {
		c.family = &family{name: t.Family, coin: t.Assets[0]}
	}
	return c
}

func formatUint(n uint64) string { return strconv.FormatUint(n, 10) }
