package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// MaxRefusals bounds WalletRules.StopAfterRefusals, and so the number of refusals that a wallet remembers.
const MaxRefusals = 1000

// refusedRequest records a signing request that a wallet's rules have refused.
type refusedRequest struct {
	Hash [32]byte `cbor:"1,keyasint,omitzero"`
	At   Time     `cbor:"2,keyasint,omitempty"`
	By   Actor    `cbor:"3,keyasint,omitempty"`
	Why  string   `cbor:"4,keyasint,omitempty"`
}

// CountRefusal is the command that counts a signing request which a wallet's rules have refused. It stops the wallet when the count reaches
// StopAfterRefusals. The node proposes the command in the name of the refused caller, so that the leader checks that this caller has the
// right to sign.
type CountRefusal struct {
	Name KeyName  `cbor:"1,keyasint,omitempty"`
	Hash [32]byte `cbor:"2,keyasint,omitzero"`  // identifies the refused request, so that a repeat counts only once
	Why  string   `cbor:"3,keyasint,omitempty"` // the reason for the refusal, shown to the approvers who release the wallet
}

// shownRefusals is the number of recent refusals that a stopped wallet keeps, to explain why it stopped.
const shownRefusals = 3

// NewCountRefusal returns the command that counts the refusal of a request with the given hash.
func NewCountRefusal(name KeyName, hash [32]byte, message string) CountRefusal {
	return CountRefusal{name, hash, Misuse{Detail: strings.TrimPrefix(message, forbiddenPrefix(name))}.Cleaned().Detail}
}

func forbiddenPrefix(name KeyName) string {
	return "the rules of wallet " + string(name) + " refuse this: "
}

func (c CountRefusal) key() KeyName { return c.Name }
func (c CountRefusal) repeatable()  {}

// Refusals returns how many requests the wallet has refused in the period that ends at now. The wallet stops when this number reaches
// StopAfterRefusals.
func (w *Wallet) Refusals(now Time) int { return len(w.refusals(now)) }

func (w *Wallet) refusals(now Time) []refusedRequest {
	return slices.DeleteFunc(slices.Clone(w.Refused), func(r refusedRequest) bool { return !r.At.Add(w.Rules.Period).After(now) })
}

// Counts reports whether applying the CountRefusal command would change the state. A node proposes the command only in that case, so a
// client whose requests are refused can add only a few log entries in each period.
func (ws Wallets) Counts(c CountRefusal) bool {
	k, w, err := ws.find(c.Name)
	return err == nil && w.Rules.StopAfterRefusals > 0 && !w.Stopped && k.SigningAction() == OpSignTransfer &&
		!slices.ContainsFunc(w.refusals(ws.state.now), func(r refusedRequest) bool { return r.Hash == c.Hash })
}

func (c CountRefusal) apply(x *execution) error {
	ws, now := x.state.Wallets(), x.state.now
	if err := validText("the refusal", c.Why, maxMisuseText); err != nil || !ws.Counts(c) {
		return err
	}
	next := *ws.Of(c.Name)
	next.Refused = append(next.refusals(now), refusedRequest{c.Hash, now, x.entry.Actor, c.Why})
	// A restore (x.alone) replays only the entry that stopped the wallet, so that entry must stop the wallet whatever the count is.
	if n := len(next.Refused); n >= int(next.Rules.StopAfterRefusals) || x.alone {
		next.Stopped, next.Refused = true, next.Refused[max(0, n-shownRefusals):]
		id := x.state.KeyRecord(c.Name).ID
		x.emit(Event{Subject: keySubject(c.Name), SubjectID: string(id), To: "stopped", Reason: c.Why, Detail: fmt.Sprintf("refusals=%d", n)})
		x.raiseMisuse(Misuse{
			Kind: WalletRefused, Who: x.entry.Actor, Key: c.Name, Which: "stopped", Action: string(OpSignTransfer), First: now, Last: now,
			Count: 1, Credential: x.entry.Credential.Serial, Detail: "the wallet is stopped until its approvers release it",
		}.Cleaned())
	}
	x.state.wallets.Set(c.Name, &next)
	return nil
}

// replay stops the wallet again during a restore, so that the approvers who later release the wallet learn that it had been stopped.
func (c CountRefusal) replay(r *restore) Taken {
	if !r.state.Wallets().Counts(c) {
		return Taken{}
	}
	return r.repeat("", c)
}

// WhyStopped returns a message that says that the wallet is stopped, and lists its latest refusals.
func (w *Wallet) WhyStopped() string {
	text := fmt.Sprintf("wallet %s is stopped after too many refusals", w.Key)
	for _, r := range w.Refused {
		text += fmt.Sprintf("; %s was told: %s", WhoOf(r.By), r.Why)
	}
	return text
}

// checkNotStopped refuses a transaction if the wallet was stopped after too many refusals. Because a client can cause a stop, a stop blocks
// less than a suspension does. A cancellation or revocation is sent to the approvers instead of being refused, and a rescue skips this
// check.
func (d *decision) checkNotStopped() error {
	if !d.wallet.Stopped {
		return nil
	}
	const format = "wallet %s is stopped after too many refusals, until its approvers release it (%s)"
	return d.refuseUnlessCancelOrRevoke("the number of refusals",
		refuse(CodeState, format, d.Name, suggest.Command("conclave wallet release %s", d.Name)))
}
