package epoch

import (
	"crypto/sha256"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Digest returns the hash that a request's verification words encode. It covers everything that a custodian is shown, signs or encrypts to,
// and the plan. The signed message includes the next roster, and through it the node's keys and all earlier rosters.
func (r Request) Digest() fsm.Fingerprint {
	known := r.Known()
	// Every field is quoted or a number, so no two requests have the same text. Releases must agree on it.
	text := fmt.Appendf(nil, "conclave/v1/epoch/words %x %x %d %d %t %q",
		fsm.EpochMessage(r.Begin), fsm.RosterHash(known[len(known)-1]), int64(r.Until), r.Generation, r.Rehearsal, r.Wallets)
	if p := r.Plan; p != nil {
		text = fmt.Appendf(text, " %q %q %q [%x]", p.Contact.Addresses, p.Nodes, p.KeyMaker, p.Administrator)
	}
	return sha256.Sum256(text)
}

// Words returns the verification words on two indented lines.
func (r Request) Words() string { return "  " + ceremony.Words(r.Digest(), "\n  ") }
