package fsm

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
)

// KindConsolidation marks a transaction that only moves the wallet's coins to its change addresses. It appears only in a wallet's history,
// where it is recorded for a cancellation that replaces no earlier transaction.
const KindConsolidation TransferKind = "consolidation"

const (
	// coinsEvent is the value of Event.To in an overflow event. If a transaction's inputs and change do not fit into the event that records
	// the transaction, they are listed in overflow events just before that event.
	coinsEvent = "coins"
	// MaxCoinsEvents is the number of overflow events that suffices to list the inputs and change of the largest transaction allowed.
	MaxCoinsEvents = 8
)

// Coins lists the inputs that a transaction takes from the wallet, and the change that it pays back. Coins are not part of the Transfer,
// because signing the same transfer again with a higher fee can alter both lists.
type Coins struct {
	Inputs []Coin `cbor:"1,keyasint,omitempty"`
	Change []Coin `cbor:"2,keyasint,omitempty"`
}

// Coin is an amount of the chain's own coin at one of the wallet's addresses.
type Coin struct {
	// Name identifies the coin. For an input, it is the input's entry in SignTransfer.Consumes. For change, it is the address.
	Name   string `cbor:"1,keyasint,omitempty"`
	Amount Units  `cbor:"2,keyasint,omitempty"`
	// Path is set only in an HD wallet. It holds the branch and the index from which the coin's address is derived.
	Path []uint32 `cbor:"3,keyasint,omitempty"`
}

func (c Coins) malformed() bool {
	bad := func(c Coin) bool {
		return !isWord(c.Name, maxDestination) || !c.Amount.valid() || len(c.Path) != 0 && len(c.Path) != 2
	}
	return max(len(c.Inputs), len(c.Change)) > maxInputs || slices.ContainsFunc(c.Inputs, bad) || slices.ContainsFunc(c.Change, bad)
}

// checkChange refuses a transaction whose change goes to an address outside the range that WalletRules.ChangeAddresses allows. The software
// that tracks the wallet's funds would not find the change there.
func (d *decision) checkChange() error {
	for _, c := range d.Coins.Change {
		if n := d.wallet.Rules.ChangeAddresses; n > 0 && len(c.Path) > 0 && c.Path[1] >= n {
			return d.forbid("its change goes to the address at %s, and change_addresses allows only the first %d", c.path(), n)
		}
	}
	return nil
}

func (c Coin) path() string {
	if len(c.Path) == 0 {
		return ""
	}
	return formatUint(uint64(c.Path[0])) + "/" + formatUint(uint64(c.Path[1]))
}

// WalletSubject returns the Event.Subject under which a wallet's signatures are recorded. The wallet's key has a different subject, so that
// the many signature events do not bury the key's own history.
func WalletSubject(name KeyName) string { return "wallet/" + string(name) }

// record writes the transaction to the lifecycle log.
func (d *decision) record(x *execution) {
	e := Event{Subject: WalletSubject(d.Name), SubjectID: string(d.key.ID), Version: d.key.Primary}
	detail, coins := d.detail(), d.coinFields()
	if all := strings.Join(coins, ""); len(detail)+len(all) <= maxRestriction {
		detail, coins = detail+all, nil
	}
	for len(coins) > 0 {
		b := []byte("id=" + d.ID)
		for ; len(coins) > 0 && len(b)+len(coins[0]) <= maxRestriction; coins = coins[1:] {
			b = append(b, coins[0]...)
		}
		e.To, e.Detail = coinsEvent, string(b)
		x.emit(e)
	}
	e.To, e.Detail = "signed", detail
	x.emit(e)
}

// coinFields formats the transaction's inputs and change outputs for an event's detail, as one field for each coin. Each field begins with
// a space.
func (d *decision) coinFields() (all []string) {
	add := func(name string, coins []Coin) {
		for _, c := range coins {
			all = append(all, " "+name+"="+string(decimalOf(c.Amount.Int(), d.chain.coin().Decimals))+","+c.path()+","+c.Name)
		}
	}
	add("in", d.Coins.Inputs)
	add("change", d.Coins.Change)
	return all
}

// kind returns the kind of transfer to record in the wallet's history. A cancellation that has inputs but replaces no other transfer is
// recorded as a consolidation.
func (d *decision) kind() TransferKind {
	other := func(g signing) bool { return g.Transfer != d.signing.Transfer }
	if d.Transfer.Kind == KindCancellation && len(d.Coins.Inputs) > 0 && !slices.ContainsFunc(d.before.Signings, other) {
		return KindConsolidation
	}
	return d.Transfer.Kind
}

// detail describes the transaction for the lifecycle log, without its inputs and change. Amounts use the symbols and decimals that the
// wallet's rules define at the time of signing. ParseSignedTransaction parses this text.
func (d *decision) detail() string {
	t := &d.Transfer
	fields := []string{"kind=" + string(d.kind()), "id=" + d.ID}
	add := func(name, value string) {
		if value != "" {
			fields = append(fields, name+"="+value)
		}
	}
	if t.ChainID != 0 {
		add("chain", formatUint(t.ChainID))
	}
	add("from", t.From)
	if d.Nonce != nil {
		add("nonce", formatUint(*d.Nonce))
	}
	if d.Size > 0 {
		add("max_fee", string(decimalOf(d.fee, d.chain.coin().Decimals)))
	}
	add("contract", t.Contract)
	add("method", t.Method)
	add("withdrawal", t.Withdrawal)
	replaces, level3 := d.replacedExpiredID, d.state.FeatureLevel() >= WayOutLevel
	if n := len(d.before.Signings); n > 0 {
		replaces = d.before.Signings[n-1].ID
	}
	// The same transaction can be signed again with another withdrawal id. From WayOutLevel on, the event then does not say that the
	// transaction replaces itself.
	if replaces != d.ID || !level3 {
		add("replaces", replaces)
	}
	if d.signing.Approval != nil || d.rescue != nil {
		add("approved", "true")
	}
	if level3 {
		add("owner", t.Owner())
	}
	if at := d.Validity.Expiration; !at.IsZero() {
		add("expiration", stamp(at))
	}
	add("blockhash", d.Validity.Blockhash)
	add("memo", hex.EncodeToString([]byte(t.Memo)))
	if d.state.FeatureLevel() >= FinishedLevel {
		for _, address := range t.References() {
			add("reference", address)
		}
	}
	if to, coin := t.Delegation.To, d.chain.coin(); to != "" {
		add("staked", string(decimalOf(t.Delegation.Staked.Int(), coin.Decimals))+","+coin.Symbol+","+to)
	}
	for _, p := range t.Payments {
		a, _ := d.chain.asset(p.Token)
		name := "pay"
		if p.Allowance != NoAllowance {
			name = "allow"
		}
		add(name, string(decimalOf(p.Amount.Int(), a.Decimals))+","+a.Symbol+","+p.To)
		// The event marks a payment to the wallet's own addresses, so that a restore counts the payment against the right limit.
		if p.Own && level3 {
			add("own", "true")
		}
		add("for", p.Withdrawal)
	}
	return strings.Join(fields, " ")
}

// SignedTransaction is an entry of a wallet's history.
type SignedTransaction struct {
	Kind                                                                   TransferKind
	ChainID                                                                uint64
	ID, From, Nonce, MaxFee, Contract, Method, Withdrawal, Replaces, Owner string
	Approved                                                               bool
	Payments                                                               []SignedPayment
	Inputs, Change                                                         []SignedCoin

	Memo       string
	References []string       // recorded only from feature level FinishedLevel on
	Delegation *SignedPayment // its Amount is the number of staked coins
	Validity   Validity
}

// SignedPayment is a payment in a wallet's history.
type SignedPayment struct {
	Amount, Asset, To, Withdrawal string
	Allowance, Own                bool
}

// SignedCoin is a Coin in a wallet's history.
type SignedCoin struct{ Amount, Path, Name string }

// ParseSignedTransaction parses an event that records a wallet's signature. Such an event has the subject that WalletSubject returns.
func ParseSignedTransaction(e Event) SignedTransaction {
	t, fields := SignedTransaction{}, map[string]string{}
	for _, field := range e.walletFields() {
		name, value := field.Name, field.Value()
		switch parts, last := field.Items, len(t.Payments)-1; {
		case len(parts) == 3 && name == "in":
			t.Inputs = append(t.Inputs, SignedCoin{parts[0], parts[1], parts[2]})
		case len(parts) == 3 && name == "change":
			t.Change = append(t.Change, SignedCoin{parts[0], parts[1], parts[2]})
		case len(parts) == 3 && name == "staked":
			t.Delegation = &SignedPayment{Amount: parts[0], Asset: parts[1], To: parts[2], Own: true}
		case len(parts) == 3:
			t.Payments = append(t.Payments, SignedPayment{Amount: parts[0], Asset: parts[1], To: parts[2], Allowance: name == "allow"})
		case name == "reference":
			t.References = append(t.References, value)
		case name == "own" && last >= 0:
			t.Payments[last].Own = true
		case name == "for" && last >= 0:
			t.Payments[last].Withdrawal = value
		}
		fields[name] = value
	}
	t.ChainID, _ = strconv.ParseUint(cmp.Or(fields["chain"], "0"), 10, 64) // this cannot fail, because decision.detail wrote the number
	t.Kind, t.ID, t.From, t.Nonce, t.MaxFee = TransferKind(fields["kind"]), fields["id"], fields["from"], fields["nonce"], fields["max_fee"]
	t.Contract, t.Method, t.Withdrawal, t.Replaces = fields["contract"], fields["method"], fields["withdrawal"], fields["replaces"]
	memo, _ := hex.DecodeString(fields["memo"]) // this cannot fail, because decision.detail wrote the hex string
	t.Approved, t.Owner, t.Memo = fields["approved"] != "", fields["owner"], string(memo)
	t.Validity = readValidity(fields)
	return t
}

// MergeCoinEvents reduces a wallet's events to one event for each transaction. A large transaction lists its coins in overflow events that
// precede its own event, and MergeCoinEvents appends those lists to the transaction's detail. If events ends with overflow events whose
// transaction is missing, they are returned in rest.
func MergeCoinEvents(events []Event) (all, rest []Event) {
	for _, e := range events {
		if e.To == coinsEvent {
			rest = append(rest, e)
			continue
		}
		for _, coins := range rest {
			e.Detail += " " + coins.Detail
		}
		all, rest = append(all, e), nil
	}
	return all, rest
}
