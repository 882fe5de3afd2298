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

// With returns a value for cli.Deps.Commands: these commands, and those that more makes. more may be nil.
func With(more func(*cli.Env) []*cobra.Command) func(*cli.Env) []*cobra.Command {
	return func(e *cli.Env) []*cobra.Command {
		all := slices.Concat(
			keys.Commands(e), policy.Commands(e), ca.Commands(e), wallet.Commands(e), access.Commands(e), audit.Commands(e),
			cluster.Commands(e), credentials.Commands(e), integrations.Commands(e),
		)
		if more != nil {
			all = append(all, more(e)...)
		}
		return all
	}
}
