// Command conclave is a node of a Conclave cluster and the client of one.
package main

import (
	"context"
	"crypto"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/cmd/internal/commands/backups"
	"github.com/conclave-vault/conclave/cmd/internal/commands/bench"
	"github.com/conclave-vault/conclave/cmd/internal/commands/compliance"
	"github.com/conclave-vault/conclave/cmd/internal/commands/custody"
	"github.com/conclave-vault/conclave/cmd/internal/commands/dev"
	"github.com/conclave-vault/conclave/cmd/internal/commands/doctor"
	"github.com/conclave-vault/conclave/cmd/internal/commands/migrate"
	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/cmd/internal/commands/server"
	"github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
)

// more is a command that only some builds have.
var more func() *cobra.Command

func main() { os.Exit(run()) }

// run exists so that the signal handler is undone before the program ends.
func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // whatever does not end at the first signal, the second one ends
	terminal.Prepare()
	return cli.Run(ctx, deps(), os.Args[1:])
}

// deps gives the command line the process's streams and environment, and the commands of all other packages.
func deps() cli.Deps {
	return cli.Deps{
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Getenv: os.Getenv,
		Custodian: func(env *cli.Env, c *cobra.Command) func() (string, crypto.Signer, func(), error) {
			return custody.Approver(env, c)
		},
		Commands: commands.With(func(env *cli.Env) []*cobra.Command {
			all := []*cobra.Command{
				server.InitCommand(), server.Command(version.String()), server.HealthCommand(env), server.RecoverCommand(), server.RestoreCommand(env), server.LogKeyCommand(), dev.Command(), dev.RehearseCommand(), server.HSMCommand(env), bench.Command(env),
				server.FilesCommand(),
				custody.CustodianCommand(env), custody.UnsealCommand(env),
				custody.CeremonyCommand(env, backups.RetireCommand(env), custody.HostCommand(env)),
				doctor.Command(env), backups.Command(env), migrate.Command(env), server.JoinCommand(env),
				report.Command(env, compliance.Commands(env)...),
			}
			if more != nil {
				all = append(all, more())
			}
			return all
		}),
	}
}
