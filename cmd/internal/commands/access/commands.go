package access

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(e *cli.Env) []*cobra.Command {
	return []*cobra.Command{
		whoamiCommand(e),
		loginCommand(e), logoutCommand(e), providerCommand(e), factorCommand(e), grantCommand(e),
		ruleCommand(e, true), rolesCommand(e), groupCommand(e), reviewCommand(e),
		canICommand(e), whoCanCommand(e), whyCommand(e), requestCommand(e), passkeyCommand(e),
	}
}
