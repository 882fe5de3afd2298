package cluster

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(e *cli.Env) []*cobra.Command {
	return []*cobra.Command{
		statusCommand(e), alertsCommand(e), sealCommand(e), nodeCommand(e), consoleCommand(e), levelCommand(e),
		clockCommand(e), actionsCommand(e), versionCommand(e),
	}
}
