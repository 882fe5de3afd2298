package fsm

import (
	"bytes"
	"math/big"
	"slices"
)

// isWayOut reports whether the transaction is a "way out", which takes back what the wallet has signed: it cancels a
// transaction inside the window, or only revokes allowances. It moves nothing but its fee.
func (d *decision) isWayOut() bool {
	t := &d.Transfer
	pays := slices.ContainsFunc(t.Payments, func(p Payment) bool { return !p.revokes() })
	cancels, revokes := t.Kind == KindCancellation && len(d.before.Signings) > 0, t.Kind == KindTransfer && len(t.Payments) > 0 && !pays
	return d.level >= WayOutLevel && (cancels || revokes)
}

// refuseUnlessWayOut returns the given refusal, which is for a bound that a client can exhaust. For a way out it
// requires the approvers instead, so that such a client cannot block a cancellation or revocation.
func (d *decision) refuseUnlessWayOut(bound string, refusal error) error {
	if !d.isWayOut() {
		return refusal
	}
	d.requireApprovers("this cancels or revokes what the wallet has signed, and exceeds " + bound)
	return nil
}

// mayExceedFeeLimit reports whether a way out may exceed the limit on one transaction's fee. A client can sign at that limit, and a chain
// only accepts a replacement that pays more, so a way out may pay up to twice the fee of any transaction that it replaces.
func (d *decision) mayExceedFeeLimit() bool {
	atLeastHalf := func(g signing) bool { return d.fee.Cmp(new(big.Int).Lsh(g.Fee.Int(), 1)) <= 0 }
	return d.isWayOut() && slices.ContainsFunc(d.Consumes, func(consumed string) bool {
		p, has := d.state.windows.consumed.Get(walletRecordID(d.Name, consumed))
		return has && slices.ContainsFunc(p.Signings, atLeastHalf)
	})
}

// isPlainCancellation reports whether the transfer is a cancellation without a withdrawal id. All such cancellations
// in a spend share one signing.
func (t *Transfer) isPlainCancellation() bool {
	return t.Kind == KindCancellation && t.Withdrawal == ""
}

// asksForWayOut reports whether the entry's request is for a rescue, a cancellation or a revocation, or for a command that one of
// them may need first.
func (x *execution) asksForWayOut() bool {
	if x.state.FeatureLevel() < WayOutLevel {
		return false
	}
	switch c := x.entry.Command.(type) {
	case SignRescue, SetRescue, SetWalletRules, ReleaseWallet:
		return true
	case SignTransfer:
		d, _ := x.state.Wallets().decide(&c, OpSignTransfer, x.entry.Actor) // the same decision has succeeded on a copy of the state
		return d.isWayOut()
	}
	return false
}

// approvesWayOut reports whether the entry approves a request for a way out. Only an approver can do that, and
// only once, so these entries are few.
func (x *execution) approvesWayOut() bool {
	c, is := x.entry.Command.(DecideRequest)
	if !is || !c.Approve {
		return false
	}
	r := x.state.Approvals().Request(c.ID)
	return r != nil && r.WayOut
}

// supersededRequests lists an identity's open requests for a transfer that is about to be signed without approvers. Each
// of these requests would pay the transfer a second time. A fee bump of a transfer that was allowed before
// supersedes no request, because the request is then for another payment.
func (d *decision) supersededRequests(by Actor) (all []*ChangeRequest) {
	if d.signing.Approval != nil || d.alreadyAllowedUnapproved() {
		return nil
	}
	var transfer []byte
	d.state.changeRequests.Scan(func(_ string, r *ChangeRequest) bool {
		if r.By != by || !r.Open(d.state.now) {
			return true
		}
		if transfer == nil {
			transfer = must(encoding.Marshal(&d.Transfer))
		}
		if !bytes.Contains(r.Command, transfer) { // so that a full queue does not cost every signature 64 decodings
			return true
		}
		asked, _ := DecodeCommand(r.Command) // the state machine has encoded it
		if c, is := asked.(SignRescue); is {
			asked = SignTransfer(c)
		}
		if c, is := asked.(SignTransfer); is && c.Name == d.Name && c.Transfer.Hash() == d.signing.Transfer {
			all = append(all, r)
		}
		return true
	})
	return all
}

// ReasonSuperseded is why a request is closed when its transfer has passed without it.
const ReasonSuperseded = "the transfer needs no approval any more, and is signed without this request"
