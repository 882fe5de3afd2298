package keys

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(e *cli.Env) []*cobra.Command {
	return []*cobra.Command{
		keyCommand(e), classCommand(e), signCommand(e), verifyCommand(e), macCommand(e),
		verifyMacCommand(e), encryptCommand(e), decryptCommand(e), rewrapCommand(e), dataKeyCommand(e),
		agreeCommand(e), encapsulateCommand(e), decapsulateCommand(e), pgpCommand(e),
		bulkCommand(e), lockdownCommand(e), incidentCommand(e),
	}
}
