package credentials

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(e *cli.Env) []*cobra.Command {
	return []*cobra.Command{
		pkiCommand(e), tokenCommand(e), awsCommand(e), contextCommand(e),
	}
}
