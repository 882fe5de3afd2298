package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// MaxRefusals bounds WalletRules.StopAfterRefusals, and so what a wallet remembers of them.
const MaxRefusals = 1000

// refusedRequest is something that a wallet's rules have forbidden.
type refusedRequest struct {
	Hash [32]byte `cbor:"1,keyasint,omitzero"`
	At   Time     `cbor:"2,keyasint,omitempty"`
	By   Actor    `cbor:"3,keyasint,omitempty"`
	Why  string   `cbor:"4,keyasint,omitempty"`
}

// CountRefusal counts what a wallet's rules have forbidden, and stops the wallet at the number that they set. The node proposes it in
// the name of the caller, so the leader checks their right to sign.
type CountRefusal struct {
	Name KeyName  `cbor:"1,keyasint,omitempty"`
	Hash [32]byte `cbor:"2,keyasint,omitzero"`  // of what was asked, so that a repeat counts once
	Why  string   `cbor:"3,keyasint,omitempty"` // the refusal, for the approvers who release the wallet
}

// shownRefusals are kept of those that stopped a wallet.
const shownRefusals = 3

// RefusalOf counts a refusal of what has a hash.
func RefusalOf(name KeyName, hash [32]byte, message string) CountRefusal {
	return CountRefusal{name, hash, Misuse{Detail: strings.TrimPrefix(message, forbiddenBy(name))}.Cleaned().Detail}
}

func forbiddenBy(name KeyName) string {
	return "the rules of wallet " + string(name) + " refuse this: "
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
	if err := validText("the refusal", c.Why, maxMisuseText); err != nil || !ws.Counts(c) {
		return err
	}
	next := *ws.Of(c.Name)
	next.Refused = append(next.refusals(now), refusedRequest{c.Hash, now, x.entry.Actor, c.Why})
	if n := len(next.Refused); n >= int(next.Rules.StopAfterRefusals) || x.alone { // only the entry that stopped it is replayed
		next.Stopped, next.Refused = true, next.Refused[max(0, n-shownRefusals):]
		id := x.state.KeyRecord(c.Name).ID
		x.emit(Event{Subject: keySubject(c.Name), SubjectID: string(id), To: "stopped", Reason: c.Why, Detail: fmt.Sprintf("refusals=%d", n)})
		x.raise(Misuse{
			Kind: WalletRefused, Who: x.entry.Actor, Key: c.Name, Which: "stopped", Action: string(OpSignTransfer), First: now, Last: now,
			Count: 1, Credential: x.entry.Credential.Serial, Detail: "the wallet is stopped until its approvers release it",
		}.Cleaned())
	}
	x.state.wallets.Set(c.Name, &next)
	return nil
}

// replay stops the wallet again, so that those who release it after the restore know of the stop.
func (c CountRefusal) replay(r *restore) Taken {
	if !r.state.Wallets().Counts(c) {
		return Taken{}
	}
	return r.repeat("", c)
}

// WhyStopped says that the wallet is stopped, and names the last refusals.
func (w *Wallet) WhyStopped() string {
	text := fmt.Sprintf("wallet %s is stopped after too many refusals", w.Key)
	for _, r := range w.Refused {
		text += fmt.Sprintf("; %s was told: %s", WhoOf(r.By), r.Why)
	}
	return text
}

// byStop is no suspension, because a client can cause it: a way out goes to the approvers, and a rescue never gets here.
func (d *decision) byStop() error {
	if !d.wallet.Stopped {
		return nil
	}
	const format = "wallet %s is stopped after too many refusals, until its approvers release it (%s)"
	return d.unlessWayOut("the number of refusals",
		refuse(CodeState, format, d.Name, suggest.Command("conclave wallet release %s", d.Name)))
}
