package fsm

import (
	"slices"
)

// SignTransfer counts a transaction or a message that a node has signed against a wallet's limits. The node returns the signature only
// after this command is committed. The command needs no request id, because a repeat replaces the first signing and counts once.
type SignTransfer struct {
	Name     KeyName  `cbor:"1,keyasint,omitempty"`
	Transfer Transfer `cbor:"2,keyasint,omitzero"`
	// Consumes names what the chain lets only one transaction use. That is either a chain, a sender and a nonce, or
	// each input. For a message, and for a family with neither nonces nor inputs, it is a digest of what is signed.
	Consumes     []string     `cbor:"3,keyasint,omitempty"`
	Fee          Units        `cbor:"4,keyasint,omitempty"` // the highest that it can pay
	Size         uint32       `cbor:"5,keyasint,omitempty"` // of a transaction in bytes; 0 for a message
	Nonce        *uint64      `cbor:"6,keyasint,omitempty"` // of a transaction that has one
	Address      uint32       `cbor:"7,keyasint,omitempty"` // the highest index among the wallet's own addresses in it
	ID           string       `cbor:"8,keyasint,omitempty"` // the transaction's hash or id, or the message's digest
	Confirmation Confirmation `cbor:"9,keyasint,omitzero"`
	// Terms are set only in a request for approval, which has nothing else but Name and Transfer.
	Terms Terms `cbor:"10,keyasint,omitzero"`

	Confirmations []Confirmation `cbor:"11,keyasint,omitempty" level:"3"` // one for each payment, if payments have withdrawal ids
	Coins         Coins          `cbor:"12,keyasint,omitzero" level:"3"`
	Expires       Time           `cbor:"13,keyasint,omitempty" level:"3"` // of a permit: see Allowance

	Validity Validity `cbor:"20,keyasint,omitzero" level:"4"`
	Warnings []string `cbor:"60,keyasint,omitempty" level:"4"` // for the request that it opens: see Wallets.Warn
}

// ConsumedNonce is what a transaction with a nonce has in Consumes.
func ConsumedNonce(chain uint64, sender string, nonce uint64) string {
	return formatUint(chain) + "/" + sender + "/" + formatUint(nonce)
}

// SignRescue is SignTransfer for a wallet that is compromised or deactivated.
type SignRescue SignTransfer

// Command returns the command for an action: see Key.SigningAction.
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
func (c SignTransfer) apply(x *execution) error { return c.sign(x) }

func (c SignRescue) key() KeyName { return c.Name }
func (c SignRescue) repeatable()  {}
func (c SignRescue) requested() Command {
	return SignRescue(SignTransfer(c).requested().(SignTransfer))
}
func (c SignRescue) apply(x *execution) error { return SignTransfer(c).sign(x) }

// Repeatable reports whether a command does no harm when it is applied twice. Such a command needs no request id, so the limit on
// remembered requests does not slow it down.
func Repeatable(c Command) bool {
	_, is := c.(interface{ repeatable() })
	return is
}

// commandWithTerms returns the entry's command. If that is a transfer, it adds the Terms that approvers must see with it.
func (x *execution) commandWithTerms() Command {
	var c SignTransfer
	switch signed := x.entry.Command.(type) {
	case SignTransfer:
		c = signed
	case SignRescue:
		c = SignTransfer(signed)
	default:
		return signed
	}
	d, _ := x.state.Wallets().decide(&c, x.deed.Action, x.entry.Actor) // the same decision has succeeded on a copy of the state
	c.Terms = d.terms
	return c.Command(x.deed.Action)
}

func (c *SignTransfer) check(payable func(string) bool) error {
	malformed := func(consumed string) bool { return !isWord(consumed, maxDestination) }
	if len(c.Consumes) == 0 || len(c.Consumes) > maxInputs || slices.ContainsFunc(c.Consumes, malformed) || !c.Fee.valid() ||
		c.Fee != "" && c.Size == 0 || c.ID != "" && !isWord(c.ID, maxShort) || c.Coins.malformed() || !c.Expires.inCalendar() ||
		c.Validity.malformed() || len(c.Confirmations) != 0 && len(c.Confirmations) != len(c.Transfer.Payments) {
		return invalid("the decoded transaction is malformed")
	}
	if c.Confirmation.malformed() || slices.ContainsFunc(c.Confirmations, Confirmation.malformed) {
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
		rules = append(rules, s.Wallets().approvalRule(d.wallet.Rules.Approvers))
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
	next := d.spendAfter()
	if len(d.before.Signings) == 0 {
		next.Index = x.index
	} else {
		d.before.remove(s, d.wallet)
	}
	next.put(s, d.wallet)
	c.bindWithdrawals(s, d.wallet, next, c.rememberedUntil(d.wallet, s.now), d.accepted)
	if d.known == nil {
		for _, a := range s.lapsedAllowances(&c, d.allowancesOverLimit()) {
			a.remove(s)
		}
		c.changeAllowances(s)
	}
	x.result.KeyID = d.key.ID
	if d.known == nil || d.known.ID != c.ID {
		d.record(x)
	}
	if d.level >= WayOutLevel {
		for _, r := range d.supersededRequests(x.entry.Actor) {
			r.end(x, RequestOutdated, ReasonSuperseded)
		}
	}
	return nil
}
