package alert

import (
	"slices"
	"strings"
)

func readHeld(f *Facts) {
	s := f.State
	f.Held = !s.HeldSince().IsZero()
	if !s.Cluster().Unaccounted.IsZero() { // else it need not look at the keys
		for range s.Ledger().KeysPresumedSpent() {
			f.LimitsHeld = true
			break
		}
	}
	for w := range s.Wallets().All("") {
		f.WalletsHeld = f.WalletsHeld || s.Wallets().Held(w)
	}
}

// held describes all that a recovery has left unusable. Limits and wallets have their own commands.
func held(f Facts) string {
	return strings.Join(slices.DeleteFunc([]string{
		when(f.Held, "keys are held after a recovery"),
		when(f.LimitsHeld, "keys are refused because their usage limits are held (conclave key release --all --limits)"),
		when(f.WalletsHeld, "wallets are held after a recovery (conclave wallet release NAME)"),
	}, func(text string) bool { return text == "" }), "; ")
}
