package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// keptConsumed is how many of a transaction's inputs each of its withdrawal ids remembers. A batch can have 500 of both.
const keptConsumed = 4

// withdrawal is a withdrawal id that has been used. It is kept for the wallet's period, and for as long as its
// confirmation is valid. On a chain without nonces it is kept that long even without a confirmation, because its
// transaction can be valid for a day, or until its Validity ends.
type withdrawal struct {
	Wallet KeyName `cbor:"1,keyasint,omitempty" level:"2"`
	ID     string  `cbor:"2,keyasint,omitempty" level:"2"`
	Spend  uint64  `cbor:"3,keyasint,omitempty" level:"2"` // the Index of its spend
	Until  Time    `cbor:"4,keyasint,omitempty" level:"2"`
	// Consumes is what every transaction with this id uses up. It allows a replacement after the spend has left the window.
	Consumes []string `cbor:"5,keyasint,omitempty" level:"3"`
	// Confirmed is when the accepted confirmation for this id was issued. That confirmation stays valid for replacements.
	Confirmed Time   `cbor:"6,keyasint,omitempty" level:"3"`
	Last      string `cbor:"7,keyasint,omitempty" level:"3"` // the id of the latest transaction
}

func (u *withdrawal) id() string { return walletRecordID(u.Wallet, u.ID) }

// endID returns the record's id in windows.ends. The extra space keeps it apart from the id of any spend, which has only one space.
func (u *withdrawal) endID() string { return endID(u.Until, " "+u.id()) }

func (u *withdrawal) put(s *State) {
	if before, had := s.withdrawals.Get(u.id()); had {
		u.Until, u.Confirmed = max(u.Until, before.Until), cmp.Or(u.Confirmed, before.Confirmed)
		before.remove(s)
	}
	s.withdrawals.Set(u.id(), u)
	u.link(s)
}

func (u *withdrawal) link(s *State) {
	s.windows.ends.Set(u.endID(), expiring{u.Until, u})
	s.windows.add(walletRecordID(u.Wallet, withdrawalCount), big.NewInt(1))
}

func (u *withdrawal) remove(s *State) {
	s.withdrawals.Delete(u.id())
	s.windows.ends.Delete(u.endID())
	s.windows.add(walletRecordID(u.Wallet, withdrawalCount), big.NewInt(-1))
}

func (u *withdrawal) expire(s *State) { u.remove(s) }

func (s *restoration) restoreWithdrawal(u *withdrawal) error {
	u.link(s.state)
	return nil
}

// walletWithdrawalIDs returns the transfer's withdrawal id, or the withdrawal ids of its payments.
func (t *Transfer) walletWithdrawalIDs() (ids []string) {
	if t.Withdrawal != "" {
		ids = append(ids, t.Withdrawal)
	}
	for _, p := range t.Payments {
		if p.Withdrawal != "" {
			ids = append(ids, p.Withdrawal)
		}
	}
	return ids
}

// checkWalletWithdrawalIDs refuses malformed ids of payments.
func (t *Transfer) checkWalletWithdrawalIDs() error {
	ids := t.walletWithdrawalIDs()
	if t.Withdrawal != "" && len(ids) > 1 {
		return invalid("give one withdrawal id for the transaction, or one for each payment, but not both")
	}
	slices.Sort(ids)
	for i, id := range ids {
		if !isWord(id, maxShort) {
			return errWithdrawalID()
		}
		if err := validText("the withdrawal id", id, maxShort); err != nil {
			return err
		}
		if i > 0 && id == ids[i-1] {
			return invalid("two payments have the withdrawal id %s", id)
		}
	}
	return nil
}

func errWithdrawalID() error {
	return invalid("a withdrawal id has at most %d printable ASCII characters, without blanks or commas", maxShort)
}

// rememberedUntil is when the cluster forgets the withdrawal ids of a transaction that is signed at the given time.
func (c *SignTransfer) rememberedUntil(w *Wallet, at Time) Time {
	until := at.Add(w.Rules.Period)
	signed := func(c Confirmation) bool { return len(c.Signature) > 0 }
	if signed(c.Confirmation) || slices.ContainsFunc(c.Confirmations, signed) || !w.Account.Chain.Replaces() {
		until = max(until, confirmableUntil(at))
	}
	if expiration := c.Validity.Expiration; !expiration.IsZero() {
		until = max(until, min(expiration, at.Add(maxValidity)).Add(clockGrace))
	}
	return until
}

// confirmableUntil is when every confirmation that was issued up to the given time has expired.
func confirmableUntil(at Time) Time { return at.Add(clockGrace + ConfirmationLife) }

// RememberedUntil is when the cluster would forget the withdrawal ids of an allowed transaction; zero if it has none.
func (a Assessment) RememberedUntil() Time {
	d := &a.decision
	if a.Result.Code != CodeOK || len(d.Transfer.walletWithdrawalIDs()) == 0 {
		return 0
	}
	return d.rememberedUntil(d.wallet, d.state.now)
}

// bindWithdrawals ties the transaction's withdrawal ids to the spend that it has joined, until the given time. For
// accepted, see decision.accepted.
func (c *SignTransfer) bindWithdrawals(s *State, w *Wallet, p *spend, until Time, accepted map[string]Time) {
	for _, id := range c.Transfer.walletWithdrawalIDs() {
		u := &withdrawal{Wallet: w.Key, ID: id, Spend: p.Index, Until: until}
		if s.FeatureLevel() >= WayOutLevel {
			u.Consumes, u.Confirmed, u.Last = slices.Clone(p.Consumes[:min(len(p.Consumes), keptConsumed)]), accepted[id], c.ID
		}
		u.put(s)
	}
}

// checkWalletWithdrawalReuse refuses a withdrawal id that belongs to earlier transactions which this transaction does not replace. If their
// spend has left the window, it narrows d.consumes, so that any later replacement excludes the earlier transactions too. On a chain without
// nonces, it also refuses a second id for the same bytes: two equal withdrawals that name the same recent block would be paid only once.
func (d *decision) checkWalletWithdrawalReuse() error {
	for _, id := range d.Transfer.walletWithdrawalIDs() {
		used, has := d.state.withdrawals.Get(walletRecordID(d.Name, id))
		if has && used.Spend == d.before.Index {
			continue
		}
		if !has && d.chain.family.exclusion == byBytes && len(d.before.Signings) > 0 {
			d.routine = true
			return d.forbid("this very transaction was signed already, but not for withdrawal %s, and the chain executes it only once: "+
				"build another one", id)
		}
		if !has {
			continue
		}
		d.consumes = slices.DeleteFunc(slices.Clone(d.spendAfter().Consumes), func(c string) bool { return !slices.Contains(used.Consumes, c) })
		switch {
		case len(d.consumes) > 0:
			d.replacedExpiredID = used.Last
		case d.chain.family.exclusion == byBytes:
			d.routine, d.duplicate = true, used
			return d.forbid("withdrawal %s was signed already in another transaction, and the chain could execute both: "+
				"once that one has expired without being executed, use a new withdrawal id", used.ID)
		default:
			d.duplicate = used
			return d.forbid("withdrawal %s was signed already, with another nonce or other inputs", used.ID)
		}
	}
	return nil
}

// checkConfirmations checks the second service's signatures, if the limit demands them. There is either one signature for
// the transfer, or one for each of its payments.
func (d *decision) checkConfirmations(l *Limit) error {
	if len(l.ConfirmedBy) == 0 {
		return nil
	}
	if len(d.Confirmations) == 0 {
		return d.checkConfirmation(l, &d.Transfer, d.Confirmation, "this transfer")
	}
	for i, p := range d.Transfer.Payments {
		if d.chain.limitOf(p) != l {
			continue
		}
		if err := d.checkConfirmation(l, d.Transfer.Alone(i), d.Confirmations[i], "the payment to "+p.To); err != nil {
			return err
		}
	}
	return nil
}

func (d *decision) checkConfirmation(l *Limit, t *Transfer, c Confirmation, what string) error {
	if t.Withdrawal == "" || len(c.Signature) == 0 {
		to := l.describeDestinations()
		if t != &d.Transfer {
			to = t.Payments[0].To
		}
		return d.forbid("%s to %s needs a withdrawal id, and the signature of the service in confirmed_by", l.Asset, to)
	}
	text := t.ConfirmationTextAt(d.level, d.state.cluster.ID, d.Name, c.IssuedAt)
	used, remembered := d.state.withdrawals.Get(walletRecordID(d.Name, t.Withdrawal))
	switch issued := c.issuedTime(); {
	case !(warrant.Signature{Key: l.ConfirmedBy, Value: c.Signature}).Verifies([]byte(text)):
		return d.forbid("the confirmation is not a signature by the service in confirmed_by over %s; conclave wallet check shows the text%s",
			what, t.ownerHint(d.level))
	case issued.After(d.state.now.Add(clockGrace)):
		return d.forbid("the confirmation is dated %s, and the cluster's time is %s", stamp(issued), stamp(d.state.now))
	case d.known != nil, remembered && !issued.IsZero() && used.Confirmed == issued: // it is bound to a nonce or to inputs already
	case !issued.Add(ConfirmationLife).After(d.state.now):
		return d.forbid("the confirmation was issued at %s, and has expired", stamp(issued))
	case !issued.Add(time.Second).After(d.wallet.ReleasedAt):
		return d.forbid("the confirmation was issued before the wallet was released, so it may have been used in the entries that were lost")
	}
	if d.accepted == nil {
		d.accepted = map[string]Time{}
	}
	d.accepted[t.Withdrawal] = c.issuedTime()
	return nil
}

// ownerHint returns the rest of the message that refuses the confirmation of a transferFrom, whose signed text
// depends on the feature level.
func (t *Transfer) ownerHint(level uint32) string {
	switch {
	case t.Owner() == "":
		return ""
	case level < WayOutLevel:
		return fmt.Sprintf(`, which has no line "owner" below feature level %d`, WayOutLevel)
	}
	return fmt.Sprintf(`, which for a transferFrom has the line "owner %s" from feature level %d on`, t.Owner(), WayOutLevel)
}

// Confirmation is a second service's signature over Transfer.ConfirmationText.
type Confirmation struct {
	IssuedAt  int64  `cbor:"1,keyasint,omitempty"` // Unix seconds
	Signature []byte `cbor:"2,keyasint,omitempty"` // as in warrant.Signature
}

// ConfirmationLife is how long after it was issued a confirmation is accepted: as long as approvers may take.
const ConfirmationLife = RequestLife

func (c Confirmation) issuedTime() Time { return Time(c.IssuedAt * 1000) }

func (c Confirmation) malformed() bool {
	return c.IssuedAt < 0 || c.IssuedAt > int64(lastInstant)/1000 || len(c.Signature) > maxRecipient
}

// ConfirmationText is what a second service signs. It is lines of text, so that a ledger in any language can build it from its own
// records. No field has a blank or a line break, so no two transfers have the same text.
func (t *Transfer) ConfirmationText(cluster string, wallet KeyName, issuedAt int64) string {
	text := t.paymentsText(cluster, wallet, issuedAt)
	if owner := t.Owner(); owner != "" {
		text += "owner " + owner + "\n"
	}
	if t.Memo != "" {
		text += fmt.Sprintf("memo %x\n", t.Memo)
	}
	return text
}

// ConfirmationTextAt is the text that a cluster at the given feature level verifies.
func (t *Transfer) ConfirmationTextAt(level uint32, cluster string, wallet KeyName, issuedAt int64) string {
	if level < WayOutLevel {
		return t.paymentsText(cluster, wallet, issuedAt)
	}
	return t.ConfirmationText(cluster, wallet, issuedAt)
}

// paymentsText is the ConfirmationText of feature level 2, which does not say whose tokens are paid.
func (t *Transfer) paymentsText(cluster string, wallet KeyName, issuedAt int64) string {
	b := fmt.Appendf(nil, "conclave/v1/withdrawal\ncluster %s\nwallet %s\nid %s\nissued %d\n", cluster, wallet, t.Withdrawal, issuedAt)
	if t.From != "" {
		b = fmt.Appendf(b, "chain %d\nfrom %s\n", t.ChainID, t.From)
	}
	for _, p := range t.Payments {
		verb := "pay"
		if p.Allowance != NoAllowance {
			verb = "allow"
		}
		b = fmt.Appendf(b, "%s %s %s %s\n", verb, p.To, cmp.Or(p.Amount, "0"), cmp.Or(p.Token, "native"))
	}
	if t.Contract != "" {
		b = fmt.Appendf(b, "%s %s %x\n", t.Kind, t.Contract, sha256.Sum256(t.Data))
	}
	return string(b)
}

// Alone returns payment i as a separate transfer, with its withdrawal id. A ledger confirms that transfer, so it
// need not know about batches.
func (t *Transfer) Alone(i int) *Transfer {
	one := *t
	one.Payments, one.Withdrawal = t.Payments[i:i+1], t.Payments[i].Withdrawal
	if t.Kind == KindBatch {
		one.Kind, one.Contract, one.Method = KindTransfer, "", ""
	}
	return &one
}
