package fsm

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// SignTransfer counts a transaction or a message that a node has signed against a wallet's limits. The node releases the signature only
// when this is committed. It needs no request id, because a repeat replaces the first one and counts once.
type SignTransfer struct {
	Name     KeyName  `cbor:"1,keyasint,omitempty"`
	Transfer Transfer `cbor:"2,keyasint,omitzero"`
	// Consumes names what the chain lets only one transaction use: a chain, a sender and a nonce; each input; or, for a message
	// and for a family without either, a digest of what is signed.
	Consumes     []string     `cbor:"3,keyasint,omitempty"`
	Fee          Units        `cbor:"4,keyasint,omitempty"` // the highest that it can pay
	Size         uint32       `cbor:"5,keyasint,omitempty"` // of a transaction in bytes; 0 for a message
	Nonce        *uint64      `cbor:"6,keyasint,omitempty"` // of a transaction that has one
	Address      uint32       `cbor:"7,keyasint,omitempty"` // the highest index among the wallet's own addresses in it
	ID           string       `cbor:"8,keyasint,omitempty"` // the transaction's hash or id, or the message's digest
	Confirmation Confirmation `cbor:"9,keyasint,omitzero"`
	// Terms are set only in a request for approval, which has nothing else but Name and Transfer.
	Terms Terms `cbor:"10,keyasint,omitzero"`
}

// ConsumedNonce is what a transaction with a nonce has in Consumes.
func ConsumedNonce(chain uint64, sender string, nonce uint64) string {
	return formatUint(chain) + "/" + sender + "/" + formatUint(nonce)
}

// SignRescue is SignTransfer for a wallet that is compromised or deactivated.
type SignRescue SignTransfer

// Command returns the command for an action: see Key.SignsBy.
func (c SignTransfer) Command(op Action) Command {
	if op == OpSignRescue {
		return SignRescue(c)
	}
	return c
}

func (c SignTransfer) key() KeyName { return c.Name }
func (c SignTransfer) dated() bool  { return true } // a leader whose clock has jumped would empty every window
func (c SignTransfer) repeatable()  {}
func (c SignTransfer) requested() Command {
	return SignTransfer{Name: c.Name, Transfer: c.Transfer, Terms: c.Terms}
}
func (c SignTransfer) words() []string          { return c.Transfer.words(c.Name, c.Terms) }
func (c SignTransfer) apply(x *execution) error { return c.sign(x) }

func (c SignRescue) key() KeyName { return c.Name }
func (c SignRescue) repeatable()  {}
func (c SignRescue) requested() Command {
	return SignRescue(SignTransfer(c).requested().(SignTransfer))
}
func (c SignRescue) words() []string          { return SignTransfer(c).words() }
func (c SignRescue) apply(x *execution) error { return SignTransfer(c).sign(x) }

// Repeatable reports whether a command does no harm when it is applied twice. Such a command needs no request id, so the limit on
// remembered requests does not slow it down.
func Repeatable(c Command) bool {
	_, is := c.(interface{ repeatable() })
	return is
}

// withTerms adds to a transfer what its approvers must see beside it. It returns any other command as it is.
func (x *execution) withTerms() Command {
	var c SignTransfer
	switch signed := x.entry.Command.(type) {
	case SignTransfer:
		c = signed
	case SignRescue:
		c = SignTransfer(signed)
	default:
		return signed
	}
	d, _ := x.state.Wallets().decide(&c, x.deed.Action, x.entry.Actor) // it has passed on a copy of the state
	c.Terms = d.terms
	return c.Command(x.deed.Action)
}

func (c *SignTransfer) check(payable func(string) bool) error {
	malformed := func(consumed string) bool { return !isWord(consumed, maxDestination) }
	if len(c.Consumes) == 0 || len(c.Consumes) > maxInputs || slices.ContainsFunc(c.Consumes, malformed) || !c.Fee.valid() ||
		c.Fee != "" && c.Size == 0 || c.ID != "" && !isWord(c.ID, maxShort) {
		return invalid("the decoded transaction is malformed")
	}
	if at := c.Confirmation.IssuedAt; at < 0 || at > int64(lastInstant)/1000 || len(c.Confirmation.Signature) > maxRecipient {
		return invalid("the confirmation needs a time in Unix seconds, and a signature of at most %d bytes", maxRecipient)
	}
	return c.Transfer.check(payable)
}

func (c SignTransfer) sign(x *execution) error {
	s := x.state
	d, err := s.Wallets().decide(&c, x.deed.Action, x.entry.Actor)
	if err != nil {
		return err
	}
	rules := d.classRules()
	if d.approval != "" {
		rules = append(rules, s.Wallets().approval(d.wallet.Rules.Approvers))
	}
	if err := x.need(d.approval, rules...); err != nil {
		return err
	}
	if len(rules) > 0 { // from here on the approval belongs to this spend
		d.signing.Approval = &approvedTerms{FeeCeiling: d.terms.FeeCeiling, Wallet: d.approval != ""}
	}

	if d.rescue != nil {
		w := *d.wallet
		w.Rescue = d.rescue
		s.wallets.Set(w.Key, &w)
	}
	d.noteLimits(x)
	next := d.after()
	if len(d.before.Signings) == 0 {
		next.Index = x.index
	} else {
		d.before.remove(s, d.wallet)
	}
	next.put(s, d.wallet)
	if id := c.Transfer.Withdrawal; id != "" {
		until := s.now.Add(d.wallet.Rules.Period)
		if len(c.Confirmation.Signature) > 0 { // until every confirmation that was issued for it so far has expired
			until = max(until, s.now.Add(clockGrace+ConfirmationLife))
		}
		(&withdrawal{Wallet: c.Name, ID: id, Spend: next.Index, Until: until}).put(s)
	}
	if d.known == nil {
		for _, p := range c.Transfer.Payments {
			if p.Allowance != NoAllowance {
				c.allow(s, p)
			}
		}
	}
	x.result.KeyID = d.key.ID
	if d.known == nil || d.known.ID != c.ID {
		x.emit(Event{Subject: WalletSubject(c.Name), SubjectID: string(d.key.ID), Version: d.key.Primary, To: "signed", Detail: d.detail()})
	}
	if d.level >= WayOutLevel {
		for _, r := range d.superseded(x.entry.Actor) {
			r.end(x, RequestOutdated, ReasonSuperseded)
		}
	}
	return nil
}

// WalletSubject is the subject of the events of what a wallet has signed. They are not the key's, or its history would drown in them.
func WalletSubject(name KeyName) string { return "wallet/" + string(name) }

// detail is the transaction in the lifecycle log. Amounts are in the units of the rules at that time. ReadSigned is its inverse.
func (d *decision) detail() string {
	t := &d.Transfer
	fields := []string{"kind=" + string(t.Kind), "id=" + d.ID}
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
	if n := len(d.before.Signings); n > 0 {
		add("replaces", d.before.Signings[n-1].ID)
	}
	if d.signing.Approval != nil || d.rescue != nil {
		add("approved", "true")
	}
	for _, p := range t.Payments {
		a, _ := d.chain.asset(p.Token)
		name := "pay"
		if p.Allowance != NoAllowance {
			name = "allow"
		}
		add(name, string(decimalOf(p.Amount.Int(), a.Decimals))+","+a.Symbol+","+p.To)
		if p.Own && d.state.FeatureLevel() >= 3 { // so that a restore counts it against the right limit
			add("own", "true")
		}
	}
	return strings.Join(fields, " ")
}

// SignedTransaction is an entry of a wallet's history.
type SignedTransaction struct {
	Kind                                                            TransferKind
	ChainID                                                         uint64
	ID, From, Nonce, MaxFee, Contract, Method, Withdrawal, Replaces string
	Approved                                                        bool
	Payments                                                        []SignedPayment
}

// SignedPayment is a payment in a wallet's history.
type SignedPayment struct {
	Amount, Asset, To string
	Allowance, Own    bool
}

// ReadSigned takes apart an event whose subject is a WalletSubject.
func ReadSigned(e Event) SignedTransaction {
	t, fields := SignedTransaction{}, map[string]string{}
	for field := range strings.FieldsSeq(e.Detail) {
		name, value, _ := strings.Cut(field, "=")
		if parts := strings.Split(value, ","); len(parts) == 3 {
			t.Payments = append(t.Payments, SignedPayment{Amount: parts[0], Asset: parts[1], To: parts[2], Allowance: name == "allow"})
		}
		if name == "own" && len(t.Payments) > 0 {
			t.Payments[len(t.Payments)-1].Own = true
		}
		fields[name] = value
	}
	t.ChainID, _ = strconv.ParseUint(cmp.Or(fields["chain"], "0"), 10, 64) // detail wrote it
	t.Kind, t.ID, t.From, t.Nonce, t.MaxFee = TransferKind(fields["kind"]), fields["id"], fields["from"], fields["nonce"], fields["max_fee"]
	t.Contract, t.Method, t.Withdrawal, t.Replaces = fields["contract"], fields["method"], fields["withdrawal"], fields["replaces"]
	t.Approved = fields["approved"] != ""
	return t
}
