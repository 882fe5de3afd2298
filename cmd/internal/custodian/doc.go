// Package custodian is the custodian's protocol: take part in a genesis, give a share to an unseal, sign the next roster or an
// appointment, change custodians or the master, drill, answer a recovery. It opens the identity file, and makes every check that
// precedes a signature or the release of a share. Host is the administrator's side of the first ceremony.
//
// It trusts no node. Rosters are followed from the hash that the identity pinned, transcripts are recomputed, shares are verified
// before they are stored or given, and a share is encrypted only to exchange keys of a roster that custodians signed, of nodes that more than half of that roster have
// just called members (fresh.go). Whatever does not verify ends the ceremony for this custodian, with an error that says what was shown.
//
// It is not the cryptography (vault/custody/ceremony) or the connection, and it neither prompts nor prints: questions go to
// Options.Confirm, and messages to a Progress.
//
// Functions block until their ceremony needs nothing more of the given identities. The one goroutine that they start watches the ceremony while a
// person is asked about it, and ends before the answer is used.
package custodian
