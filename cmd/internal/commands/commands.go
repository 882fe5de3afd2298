// Package commands assembles the commands that only call a running cluster. Every command is in a package below this one, and uses the
// frame of package cli; cmd/conclave adds those that With leaves out. The tests here run whole command lines against a cluster.
package commands

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/access"
	"github.com/conclave-vault/conclave/cmd/internal/commands/audit"
	"github.com/conclave-vault/conclave/cmd/internal/commands/ca"
	"github.com/conclave-vault/conclave/cmd/internal/commands/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/cmd/internal/commands/integrations"
	"github.com/conclave-vault/conclave/cmd/internal/commands/keys"
	"github.com/conclave-vault/conclave/cmd/internal/commands/policy"
	"github.com/conclave-vault/conclave/cmd/internal/commands/wallet"
)

// subjects make the commands of one package each. Those that scripts call most often come first.
var subjects = []func(*cli.Env) []*cobra.Command{
	cluster.Commands, keys.Commands, ca.Commands, wallet.Commands, credentials.Commands, access.Commands, audit.Commands,
	policy.Commands, integrations.Commands,
}

// With returns a value for cli.Deps.Commands: these commands, and those that more makes. more may be nil.
// It stops at the package that has the command to be run.
func With(more func(*cli.Env) []*cobra.Command) func(*cli.Env) []*cobra.Command {
	return func(e *cli.Env) []*cobra.Command {
		var all []*cobra.Command
		for _, subject := range subjects {
			all = append(all, subject(e)...)
			if slices.ContainsFunc(all, e.Wants) {
				return all
			}
		}
		if more != nil {
			all = append(all, more(e)...)
		}
		return all
	}
}
