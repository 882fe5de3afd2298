package recovery

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// LostKey is a key, or one version of it, that a later file names and the restored state lacks.
type LostKey struct {
	Key     fsm.KeyName
	Version fsm.Version // 0: the whole key
}

// lostKeys lists those of some later events, each once.
func lostKeys(state *fsm.State, later []fsm.Event) []LostKey {
	lost, seen := []LostKey{}, map[LostKey]bool{}
	for _, e := range later {
		name, ofKey := strings.CutPrefix(e.Subject, "key/")
		if e.SignedByWallet() {
			name, ofKey = strings.CutPrefix(e.Subject, fsm.WalletSubject(""))
		}
		if !ofKey {
			continue
		}
		one := LostKey{Key: fsm.KeyName(name)}
		if k := state.KeyRecord(one.Key); k != nil {
			if k.Destroyed() || int(e.Version) <= len(k.Versions) {
				continue
			}
			one.Version = e.Version
		}
		if !seen[one] {
			seen[one], lost = true, append(lost, one)
		}
	}
	return lost
}

// Unusable lists the keys that need a step of their own in a new epoch, even with --complete or after a release of all keys.
type Unusable struct {
	Limited []fsm.KeyName // their usage limits are held
	Named   []fsm.KeyName // they are held until they are released by name
	Wallets []fsm.KeyName
	// Outdated names the login providers and external CAs that admit nobody until they are set again.
	Outdated []string
}

// tellUnusable reports them, if there are any.
func (p Progress) tellUnusable(state *fsm.State) {
	u := Unusable{
		Limited: slices.Collect(state.Ledger().KeysPresumedSpent()), Named: slices.Collect(state.HeldByName()),
	}
	for w := range state.Wallets().All("") {
		u.Wallets = append(u.Wallets, w.Key)
	}
	for _, a := range state.Foreign().Authorities() {
		if a.Outdated {
			u.Outdated = append(u.Outdated, a.Name)
		}
	}
	if len(u.Outdated)+len(u.Limited)+len(u.Named)+len(u.Wallets) > 0 {
		p.of(u)
	}
}
