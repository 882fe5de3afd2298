package narrate

import (
	"io"

	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

func keysMissing(w io.Writer, e recovery.KeysMissing) {
	why := "was not read"
	if e.Stale {
		why = "is older"
	}
	say(w, "warning: %s shows that keys or key versions were made after %s, and the increment that has them %s. A restore loses them. "+
		"Fetch the newest %s, or a newer backup", e.Log, plain.Stamp(e.After), why, e.Increment)
}

func lost(w io.Writer, keys []recovery.LostKey) {
	say(w, "warning: these keys are lost, because they are newer than the backup and any increment that was read:")
	for _, k := range keys { // all of them, since no command can list them later
		if k.Version == 0 {
			say(w, "  %s", k.Key)
		} else {
			say(w, "  %s, version %d", k.Key, k.Version)
		}
	}
}

func recounted(w io.Writer, e fsm.Recounted) {
	say(w, "wallet %s: signatures made after the backup and counted again: %d", e.Wallet, e.Signatures)
	if e.Unlisted > 0 {
		say(w, "warning: %d of their payments count against no limit, because the restored rules of %s do not list them", e.Unlisted, e.Wallet)
	}
}

func unusable(w io.Writer, e recovery.Unusable) {
	listKeys(w, e.Limited, "these keys are refused, because nobody knows how much of their usage limit was spent last",
		"To make them usable, an administrator runs: conclave key release --all --limits")
	listKeys(w, e.Named, "these keys are held, even after a release of all keys",
		"Read why (conclave log list --action key.hold), and release each one: conclave key release NAME")
	listKeys(w, e.Wallets, "these wallets sign nothing until their approvers release them",
		"Withdrawal ids that were signed in the lost entries are forgotten, and could be paid again. After a restore without a later "+
			"log, those are all ids since the backup or its increment: up to an hour with automatic backups. After a recovery, they "+
			"are all ids of the survivor's whole absence.\n"+
			"Keep the application's current database. Before the release, check that it follows this rule: no refusal frees a withdrawal "+
			"that has a stored transaction. An application without that rule must mark those withdrawals as signed, and only broadcast "+
			"their bytes again (conclave help wallet-clients).\n"+
			"Compare each one's history with the chain, and run: conclave wallet release NAME")
	listKeys(w, e.Outdated, "these login providers and external CAs admit nobody, because they were changed after the backup",
		"Set each one again from your own records: conclave provider add, or conclave client-cert trust")
}

// maxListed keeps the advice on the screen when a class with a limit has a million keys.
const maxListed = 1000

func listKeys[Name ~string](w io.Writer, names []Name, why, next string) {
	if len(names) == 0 {
		return
	}
	say(w, "warning: %s:", why)
	for _, name := range names[:min(len(names), maxListed)] {
		say(w, "  %s", name)
	}
	if more := len(names) - maxListed; more > 0 {
		say(w, "  and %d more, which conclave key list shows", more)
	}
	say(w, "%s", next)
}
