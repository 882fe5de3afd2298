package epoch

import (
	"crypto/sha256"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Digest returns the hash from which a request's verification words are made. The hash covers the recovery plan, and everything that a
// custodian is shown, signs or encrypts to. It covers the node's keys and all earlier rosters indirectly: the message that custodians sign
// includes the next roster, which commits to them.
func (r Request) Digest() fsm.Fingerprint {
	known := r.Known()
	// Every field is quoted or is a number, so two different requests never yield the same text. All releases must build the same text.
	text := fmt.Appendf(nil, "conclave/v1/epoch/words %x %x %d %d %t %q",
		fsm.EpochMessage(r.Begin), fsm.RosterHash(known[len(known)-1]), int64(r.Until), r.Generation, r.Rehearsal, r.Wallets)
	if p := r.Plan; p != nil {
		text = fmt.Appendf(text, " %q %q %q [%x]", p.Contact.Addresses, p.Nodes, p.KeyMaker, p.Administrator)
	}
	return sha256.Sum256(text)
}

// Words returns the verification words on two indented lines.
func (r Request) Words() string { return "  " + ceremony.Words(r.Digest(), "\n  ") }
