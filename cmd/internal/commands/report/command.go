package report

import (
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// Command is conclave report. More are reports of other packages.
func Command(env *cli.Env, more ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: "report", Short: "Reports for auditors: keys, their strength, access, and what expires"}
	c.AddCommand(inventoryCommand(env), migrationCommand(env), accessCommand(env), calendarCommand(env), strengthsCommand(env))
	c.AddCommand(more...)
	return c
}
