package fsm

import (
	"fmt"
	"slices"
)

// MaxRefusals bounds WalletRules.StopAfterRefusals, and so what a wallet remembers of them.
const MaxRefusals = 1000

// refusedRequest is something that a wallet's rules have forbidden.
type refusedRequest struct {
	Hash [32]byte `cbor:"1,keyasint,omitzero"`
	At   Time     `cbor:"2,keyasint,omitempty"`
}

// CountRefusal counts what a wallet's rules have forbidden, and stops the wallet at the number that they set. The node proposes it in
// the name of the caller, so the leader checks their right to sign.
type CountRefusal struct {
	Name KeyName  `cbor:"1,keyasint,omitempty"`
	Hash [32]byte `cbor:"2,keyasint,omitzero"` // of what was asked, so that a repeat counts once
}

func (c CountRefusal) key() KeyName { return c.Name }
func (c CountRefusal) repeatable()  {}

// Refusals is the number that count towards the stop at a time.
func (w *Wallet) Refusals(now Time) int { return len(w.refusals(now)) }

func (w *Wallet) refusals(now Time) []refusedRequest {
	return slices.DeleteFunc(slices.Clone(w.Refused), func(r refusedRequest) bool { return !r.At.Add(w.Rules.Period).After(now) })
}

// Counts reports whether the command would change the state. A node proposes no other, so a client causes few entries in each period.
func (ws Wallets) Counts(c CountRefusal) bool {
	k, w, err := ws.find(c.Name)
	return err == nil && w.Rules.StopAfterRefusals > 0 && !w.Stopped && k.SignsBy() == OpSignTransfer &&
		!slices.ContainsFunc(w.refusals(ws.state.now), func(r refusedRequest) bool { return r.Hash == c.Hash })
}

func (c CountRefusal) apply(x *execution) error {
	ws, now := x.state.Wallets(), x.state.now
	if !ws.Counts(c) {
		return nil
	}
	next := *ws.Of(c.Name)
	next.Refused = append(next.refusals(now), refusedRequest{c.Hash, now})
	if n := len(next.Refused); n >= int(next.Rules.StopAfterRefusals) {
		next.Stopped, next.Refused = true, nil
		id := x.state.KeyRecord(c.Name).ID
		x.emit(Event{Subject: keySubject(c.Name), SubjectID: string(id), To: "stopped", Detail: fmt.Sprintf("refusals=%d", n)})
		x.raise(Misuse{
			Kind: WalletRefused, Who: x.entry.Actor, Key: c.Name, Which: "stopped", Action: string(OpSignTransfer), First: now, Last: now,
			Count: 1, Credential: x.entry.Credential.Serial, Detail: next.WhyStopped(),
		}.Cleaned())
	}
	x.state.wallets.Set(c.Name, &next)
	return nil
}

// WhyStopped says that the wallet is stopped, and how that ends.
func (w *Wallet) WhyStopped() string {
	return fmt.Sprintf("wallet %s is stopped, because its rules have refused too many transactions: "+
		"find out who asked for them, and have its approvers release it (conclave wallet release %[1]s)", w.Key)
}

// byStop is no suspension, because a client can cause it: a way out goes to the approvers, and a rescue never gets here.
func (d *decision) byStop() error {
	if !d.wallet.Stopped {
		return nil
	}
	return d.unlessWayOut("the number of refusals", refuse(CodeState, "%s", d.wallet.WhyStopped()))
}
