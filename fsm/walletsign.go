package fsm

import (
	"slices"
)

// SignTransfer is the command that charges a signed transaction or message to a wallet's limits. A node signs first, but returns the
// signature only after this command is committed. The command needs no request id: if it is applied twice, the second record replaces the
// first, and the transfer counts once.
type SignTransfer struct {
	Name     KeyName  `cbor:"1,keyasint,omitempty"`
	Transfer Transfer `cbor:"2,keyasint,omitzero"`
	// Consumes names the resources that the chain lets only one transaction use, so that competing transactions can be recognised. On a
	// chain with nonces, it has one entry made of the chain id, the sender and the nonce. On a chain with inputs, it has an entry for each
	// input. For a message, or on a chain with neither, it has a digest of the signed bytes.
	Consumes     []string     `cbor:"3,keyasint,omitempty"`
	Fee          Units        `cbor:"4,keyasint,omitempty"` // the highest fee that the transaction can pay
	Size         uint32       `cbor:"5,keyasint,omitempty"` // the transaction's size in bytes; 0 for a message
	Nonce        *uint64      `cbor:"6,keyasint,omitempty"` // the transaction's nonce; nil if it has none
	Address      uint32       `cbor:"7,keyasint,omitempty"` // the highest index of any wallet address in the transaction
	ID           string       `cbor:"8,keyasint,omitempty"` // the transaction's hash or id, or the message's digest
	Confirmation Confirmation `cbor:"9,keyasint,omitzero"`
	// Terms holds what the cluster shows to approvers in addition to the transfer. It is set only when the command is stored in a request
	// for approval. Such a stored command has only Name, Transfer and Terms.
	Terms Terms `cbor:"10,keyasint,omitzero"`

	// Confirmations has one confirmation for each payment. It is used when each payment has its own withdrawal id.
	Confirmations []Confirmation `cbor:"11,keyasint,omitempty" level:"3"`
	Coins         Coins          `cbor:"12,keyasint,omitzero" level:"3"`
	Expires       Time           `cbor:"13,keyasint,omitempty" level:"3"` // when a signed permit expires; see Allowance

	Validity Validity `cbor:"20,keyasint,omitzero" level:"4"`
	// Warnings are shown to approvers if the command opens a request for approval. See Wallets.Warn.
	Warnings []string `cbor:"60,keyasint,omitempty" level:"4"`
}

// ConsumedNonce returns the entry of SignTransfer.Consumes for a transaction that has a nonce.
func ConsumedNonce(chain uint64, sender string, nonce uint64) string {
	return formatUint(chain) + "/" + sender + "/" + formatUint(nonce)
}

// SignRescue is SignTransfer for a wallet that is compromised or deactivated.
type SignRescue SignTransfer

// Command returns c as a SignRescue if op is OpSignRescue, and otherwise unchanged. Key.SigningAction says which action applies to a
// wallet.
func (c SignTransfer) Command(op Action) Command {
	if op == OpSignRescue {
		return SignRescue(c)
	}
	return c
}

func (c SignTransfer) key() KeyName { return c.Name }

// dated is true because limits depend on the time. If the leader's clock had jumped ahead, this command would make every wallet forget its
// recent spending.
func (c SignTransfer) dated() bool { return true }
func (c SignTransfer) repeatable() {}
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

// IsRepeatable reports whether a command can safely be applied twice. Such a command needs no request id, so its rate is not restricted by
// the limit on how many request ids the cluster remembers.
func IsRepeatable(c Command) bool {
	_, is := c.(interface{ repeatable() })
	return is
}

// commandWithTerms returns the command of the entry that is being applied. If the command signs a transfer, the result also has the Terms,
// which approvers must see together with the transfer.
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
	// The error is ignored, because the same decision has already succeeded on a copy of the state.
	d, _ := x.state.Wallets().decide(&c, x.deed.Action, x.entry.Actor)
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
	if len(rules) > 0 {
		// The approval is stored with the signed transfer, so that it also covers later fee bumps up to the approved fee.
		d.signing.Approval = &approvedTerms{FeeCeiling: d.terms.FeeCeiling, Wallet: d.approval != ""}
	}

	if d.rescue != nil {
		w := *d.wallet
		w.Rescue = d.rescue
		s.wallets.Set(w.Key, &w)
	}
	d.raiseLimitAlerts(x)
	next := d.spendAfterSigning()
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
