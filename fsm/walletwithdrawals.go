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

// keptConsumed limits how many of a transaction's inputs are stored with each of its withdrawal ids. The limit saves memory, because one
// batch can have 500 inputs and 500 withdrawal ids.
const keptConsumed = 4

// withdrawal records that a withdrawal id has been used, so that the wallet does not pay it twice. The record is kept for the wallet's
// period, and at least as long as the withdrawal's confirmation is valid. On a chain with neither nonces nor inputs, it is kept for a
// confirmation's lifetime even if there is no confirmation. The reason is that a transaction there can stay valid for a day, or until its
// Validity ends.
type withdrawal struct {
	Wallet KeyName `cbor:"1,keyasint,omitempty" level:"2"`
	ID     string  `cbor:"2,keyasint,omitempty" level:"2"`
	Spend  uint64  `cbor:"3,keyasint,omitempty" level:"2"` // the Index of the spend that holds the withdrawal's transactions
	Until  Time    `cbor:"4,keyasint,omitempty" level:"2"`
	// Consumes is the nonce or the inputs that all transactions for this withdrawal share. With it, a replacement can still be recognised
	// and allowed after the earlier transactions have left the wallet's sliding window.
	Consumes []string `cbor:"5,keyasint,omitempty" level:"3"`
	// Confirmed is the time of issue of the confirmation that was accepted for this withdrawal. That confirmation stays valid for
	// transactions that replace the first transaction.
	Confirmed Time   `cbor:"6,keyasint,omitempty" level:"3"`
	Last      string `cbor:"7,keyasint,omitempty" level:"3"` // the id of the latest transaction for this withdrawal
}

func (u *withdrawal) id() string { return walletRecordID(u.Wallet, u.ID) }

// expiryIndexKey returns the key of this record in windows.ends, the index of records by expiry time. Spends are in the same index, and
// their keys contain only one space. The extra space here prevents a collision with them.
func (u *withdrawal) expiryIndexKey() string { return expiryIndexKey(u.Until, " "+u.id()) }

func (u *withdrawal) put(s *State) {
	if before, had := s.withdrawals.Get(u.id()); had {
		u.Until, u.Confirmed = max(u.Until, before.Until), cmp.Or(u.Confirmed, before.Confirmed)
		before.remove(s)
	}
	s.withdrawals.Set(u.id(), u)
	u.link(s)
}

func (u *withdrawal) link(s *State) {
	s.windows.ends.Set(u.expiryIndexKey(), expiring{u.Until, u})
	s.windows.add(walletRecordID(u.Wallet, withdrawalCount), big.NewInt(1))
}

func (u *withdrawal) remove(s *State) {
	s.withdrawals.Delete(u.id())
	s.windows.ends.Delete(u.expiryIndexKey())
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

// checkWalletWithdrawalIDs refuses withdrawal ids that are malformed or repeated. It also refuses a transfer that has both an id of its own
// and ids on its payments.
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

// rememberedUntil returns the time at which the cluster will forget the transaction's withdrawal ids, if the transaction is signed at the
// given time.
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

// confirmableUntil returns the time by which all confirmations that were issued up to the given time will have expired.
func confirmableUntil(at Time) Time { return at.Add(clockGrace + ConfirmationLife) }

// RememberedUntil returns the time at which the cluster would forget the withdrawal ids of the assessed transaction. It returns zero if the
// transaction is refused or has no withdrawal ids.
func (a Assessment) RememberedUntil() Time {
	d := &a.decision
	if a.Result.Code != CodeOK || len(d.Transfer.walletWithdrawalIDs()) == 0 {
		return 0
	}
	return d.rememberedUntil(d.wallet, d.state.now)
}

// bindWithdrawals records the transaction's withdrawal ids as used until the given time. It ties each id to p, the set of competing
// transactions that this transaction has joined. accepted maps a withdrawal id to the time at which its verified confirmation was issued.
func (c *SignTransfer) bindWithdrawals(s *State, w *Wallet, p *spend, until Time, accepted map[string]Time) {
	for _, id := range c.Transfer.walletWithdrawalIDs() {
		u := &withdrawal{Wallet: w.Key, ID: id, Spend: p.Index, Until: until}
		if s.FeatureLevel() >= WayOutLevel {
			u.Consumes, u.Confirmed, u.Last = slices.Clone(p.Consumes[:min(len(p.Consumes), keptConsumed)]), accepted[id], c.ID
		}
		u.put(s)
	}
}

// checkWalletWithdrawalReuse keeps a withdrawal from being paid twice. A withdrawal id that was used before is allowed only if this
// transaction replaces the id's earlier transactions. If those transactions have left the sliding window, d.consumes is reduced to what
// this transaction shares with them, so that any later replacement excludes them too. On a chain with neither nonces nor inputs, the same
// bytes are also refused under a second id. Two equal withdrawals that name the same recent block have the same bytes, and the chain would
// pay only one of them.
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
		d.consumes = slices.DeleteFunc(slices.Clone(d.spendAfterSigning().Consumes),
			func(c string) bool { return !slices.Contains(used.Consumes, c) })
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

// checkConfirmations verifies that a second service has confirmed the payments, if the limit names such a service in ConfirmedBy. The
// service signs either the whole transfer, or each payment separately.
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
	text := t.confirmationTextAt(d.level, d.state.cluster.ID, d.Name, c.IssuedAt)
	used, remembered := d.state.withdrawals.Get(walletRecordID(d.Name, t.Withdrawal))
	switch issued := c.issuedTime(); {
	case !(warrant.Signature{Key: l.ConfirmedBy, Value: c.Signature}).Verifies([]byte(text)):
		return d.forbid("the confirmation is not a signature by the service in confirmed_by over %s; conclave wallet check shows the text%s",
			what, t.ownerHint(d.level))
	case issued.After(d.state.now.Add(clockGrace)):
		return d.forbid("the confirmation is dated %s, and the cluster's time is %s", stamp(issued), stamp(d.state.now))
	case d.known != nil, remembered && !issued.IsZero() && used.Confirmed == issued:
		// The confirmation's age does not matter here. The withdrawal is already tied to a nonce or to inputs, so it cannot be paid twice.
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

// ownerHint returns a hint to append to the error for an invalid confirmation, or "" unless the transfer is a transferFrom. The text to
// sign for a transferFrom depends on the feature level, and the hint says whether it includes the line "owner".
func (t *Transfer) ownerHint(level uint32) string {
	switch {
	case t.Owner() == "":
		return ""
	case level < WayOutLevel:
		return fmt.Sprintf(`, which has no line "owner" below feature level %d`, WayOutLevel)
	}
	return fmt.Sprintf(`, which for a transferFrom has the line "owner %s" from feature level %d on`, t.Owner(), WayOutLevel)
}

// Confirmation proves that a second service, such as a ledger, agrees to a withdrawal. It is that service's signature over
// Transfer.ConfirmationText.
type Confirmation struct {
	IssuedAt  int64  `cbor:"1,keyasint,omitempty"` // Unix seconds
	Signature []byte `cbor:"2,keyasint,omitempty"` // encoded as warrant.Signature describes
}

// ConfirmationLife is how long a confirmation is accepted after it was issued. It equals the time that approvers have to decide on a
// request.
const ConfirmationLife = RequestLife

func (c Confirmation) issuedTime() Time { return Time(c.IssuedAt * 1000) }

func (c Confirmation) malformed() bool {
	return c.IssuedAt < 0 || c.IssuedAt > int64(lastInstant)/1000 || len(c.Signature) > maxRecipient
}

// ConfirmationText returns the text that a second service signs to confirm the transfer. The format is plain lines, so that a ledger in any
// programming language can build the text from its own records. No field contains a space or a line break, so two different transfers never
// have the same text.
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

// confirmationTextAt returns the text that a confirmation must sign for a cluster at the given feature level.
func (t *Transfer) confirmationTextAt(level uint32, cluster string, wallet KeyName, issuedAt int64) string {
	if level < WayOutLevel {
		return t.paymentsText(cluster, wallet, issuedAt)
	}
	return t.ConfirmationText(cluster, wallet, issuedAt)
}

// paymentsText returns the text that a confirmation signs at feature level 2. Unlike ConfirmationText, it has neither the memo nor the
// owner of the tokens that are paid.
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

// Alone returns payment i as a transfer of its own, with the payment's withdrawal id. An external ledger confirms each payment in this
// form, so the ledger need not know how payments are batched.
func (t *Transfer) Alone(i int) *Transfer {
	one := *t
	one.Payments, one.Withdrawal = t.Payments[i:i+1], t.Payments[i].Withdrawal
	if t.Kind == KindBatch {
		one.Kind, one.Contract, one.Method = KindTransfer, "", ""
	}
	return &one
}
