package fsm

import (
	"bytes"
	"math/big"
	"slices"
)

// cancelsOrRevokes reports whether the transaction is a "way out", which takes back something that the wallet has signed. A way out either
// cancels a transaction of the wallet's current period, or only revokes token allowances. It spends nothing except its fee.
func (d *decision) cancelsOrRevokes() bool {
	t := &d.Transfer
	pays := slices.ContainsFunc(t.Payments, func(p Payment) bool { return !p.revokes() })
	cancels, revokes := t.Kind == KindCancellation && len(d.before.Signings) > 0, t.Kind == KindTransfer && len(t.Payments) > 0 && !pays
	return d.level >= WayOutLevel && (cancels || revokes)
}

// refuseUnlessCancelOrRevoke handles a transaction that exceeds a limit which a client can use up. It normally returns the given refusal.
// For a cancellation or revocation (a "way out") it requires approvers instead, so that a client cannot block a way out by using up the
// limit. bound names the limit for the approvers.
func (d *decision) refuseUnlessCancelOrRevoke(bound string, refusal error) error {
	if !d.cancelsOrRevokes() {
		return refusal
	}
	d.requireApprovers("this cancels or revokes what the wallet has signed, and exceeds " + bound)
	return nil
}

// mayExceedFeeLimit reports whether a cancellation or revocation may exceed the limit on one transaction's fee. A client can sign a
// transaction whose fee is exactly at the limit, and a chain accepts a replacement only if it pays more. The replacement may therefore pay
// up to twice the fee of any transaction that it replaces.
func (d *decision) mayExceedFeeLimit() bool {
	atLeastHalf := func(g signing) bool { return d.fee.Cmp(new(big.Int).Lsh(g.Fee.Int(), 1)) <= 0 }
	return d.cancelsOrRevokes() && slices.ContainsFunc(d.Consumes, func(consumed string) bool {
		p, has := d.state.windows.consumed.Get(walletRecordID(d.Name, consumed))
		return has && slices.ContainsFunc(p.Signings, atLeastHalf)
	})
}

// isPlainCancellation reports whether the transfer is a cancellation without a withdrawal id. Among transactions that replace each other,
// all such cancellations are recorded as a single transfer.
func (t *Transfer) isPlainCancellation() bool {
	return t.Kind == KindCancellation && t.Withdrawal == ""
}

// requestsFundProtection reports whether the entry asks for approval of a command that protects a wallet's funds. These commands are a
// rescue, the cancellation of a transaction and the revocation of an allowance. A change of the wallet's rules and a release of the wallet
// count too, because they may have to come first.
func (x *execution) requestsFundProtection() bool {
	if x.state.FeatureLevel() < WayOutLevel {
		return false
	}
	switch c := x.entry.Command.(type) {
	case SignRescue, SetRescue, SetWalletRules, ReleaseWallet:
		return true
	case SignTransfer:
		// The error is ignored, because the same decision has already succeeded on a copy of the state.
		d, _ := x.state.Wallets().decide(&c, OpSignTransfer, x.entry.Actor)
		return d.cancelsOrRevokes()
	}
	return false
}

// approvesFundProtection reports whether the entry approves a request that protects a wallet's funds: see requestsFundProtection. Such
// entries are rare, because only an approver can approve a request, and each approver only once.
func (x *execution) approvesFundProtection() bool {
	c, is := x.entry.Command.(DecideRequest)
	if !is || !c.Approve {
		return false
	}
	r := x.state.Approvals().Request(c.ID)
	return r != nil && r.WayOut
}

// supersededRequests lists the open requests for approval that would pay this transfer a second time. These are the requests that the
// identity by has opened for the same transfer, which is now about to be signed without approvers. The list is empty for a fee bump of a
// transfer that was allowed earlier, because an open request is then meant as a separate payment.
func (d *decision) supersededRequests(by Actor) (all []*ChangeRequest) {
	if d.signing.Approval != nil || d.wasAllowedWithoutApproval() {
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
		// Searching the encoded bytes first is cheap. Otherwise a full queue would make every signature decode 64 requests.
		if !bytes.Contains(r.Command, transfer) {
			return true
		}
		asked, _ := DecodeCommand(r.Command) // this cannot fail, because the state machine encoded the command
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

// ReasonSuperseded is the reason given for closing a request for approval when its transfer has been signed without needing that approval.
const ReasonSuperseded = "the transfer needs no approval any more, and is signed without this request"
