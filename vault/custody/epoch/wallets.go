package epoch

import (
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
)

// maxWallets is the most wallets that one request may name. It keeps the list short enough for custodians to read.
const maxWallets = 64

func (r Request) checkWallets() error {
	if len(r.Wallets) > maxWallets || len(r.Wallets) > 0 && !r.Rehearsal {
		return fmt.Errorf("it names more than %d wallets, or asks for wallets and for a new epoch", maxWallets)
	}
	for _, name := range r.Wallets {
		// The name is shown to custodians, so it must be valid.
		if err := fsm.ValidKeyName(string(name)); err != nil {
			return err
		}
	}
	return nil
}

func (r Request) describeWallets() string {
	const indent = "               "
	lines := []string{
		fmt.Sprintf("Machine %s will take the private keys of wallets from a backup of cluster %s", r.Node().ID, r.Roster().ClusterID),
		"  why          " + quote.Block(r.Begin.Reason, 60, indent+" "),
	}
	for _, name := range r.Wallets {
		lines = append(lines, "  wallet       "+string(name))
	}
	return strings.Join(append(lines,
		fmt.Sprintf("  with         a backup, up to entry %d of %s", r.Begin.Base, r.Until),
		"  result       a file with which anyone can spend these wallets' funds, without rules, limits or approvals",
		"  your share   goes to this machine alone. With enough shares, anyone who controls the machine can also take every other key in "+
			"the backup",
		fmt.Sprintf("  until        %s", r.Begin.Expires),
		"  fingerprint  "+r.Node().Fingerprint().Spoken("\n"+indent),
		""), "\n")
}
