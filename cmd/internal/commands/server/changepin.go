package server

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/strength"
	"github.com/conclave-vault/conclave/transport/kind"
)

// newPIN says where a new PIN comes from. It is never an argument or in the environment: other processes see those.
type newPIN struct {
	file   string
	fd     int
	random bool
}

func (n newPIN) read() ([]byte, error) {
	switch {
	case n.random:
		return token.RandomPIN()
	case n.file != "":
		return config.PIN{File: n.file}.Read()
	case n.fd >= 0:
		return config.PIN{FD: &n.fd}.Read()
	}
	fd := int(os.Stdin.Fd())
	if !term.IsTerminal(fd) {
		return nil, kind.New(kind.InvalidArgument, "there is no terminal to ask on; use --random, --new-pin-file FILE or --new-pin-fd N", nil)
	}
	return askTwice(fd, "New PIN of this node's token, "+strength.Rule+": ")
}

func changePINCommand() *cobra.Command {
	var file string
	var from newPIN
	var tokenOnly bool
	cmd := &cobra.Command{
		Use:   "change-pin --config node.yaml [--random | --new-pin-file FILE | --new-pin-fd N]",
		Short: "Change the PIN of the node's token, even while the node is running",
		Long: "Change the token's PIN, and write it to the file that hsm.pin names. A running node is not interrupted.\n" +
			"Run this as the node's user. The new PIN is random, read from a file (mode 0600) or a file descriptor, or prompted for.\n\n" +
			"If the command is interrupted, the new PIN remains next to the old one, in a file that ends in .next.\n" +
			"Restart the node, or run the command again, to determine which PIN is valid.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			cfg, err := config.LoadOwn(file)
			if err != nil {
				return err
			}
			kept := cfg.HSM.PIN.File != "" && !tokenOnly
			if from.random && !kept {
				return kind.New(kind.InvalidArgument, "--random needs a file that keeps the PIN (hsm.pin.file), or nobody would know it; nothing was changed", nil)
			}
			node, disconnect, err := nodesocket.Running(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, disconnect()) }()
			log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn}))
			err = token.ChangePIN(cmd.Context(), cfg, node, from.read, tokenOnly, log)
			if errors.Is(err, strength.ErrWeak) || errors.Is(err, token.ErrBigEndian) {
				return kind.New(kind.InvalidArgument, err.Error()+"; nothing was changed", nil)
			} else if err != nil {
				return advised(cfg, file, err)
			}
			if kept {
				fmt.Fprintf(cmd.ErrOrStderr(), "The token has the new PIN, and %s holds it.\n", cfg.HSM.PIN.File)
			} else {
				_, _ = fmt.Fprintln(cmd.ErrOrStderr(), "The token has the new PIN. Update the source that hsm.pin names before the node next starts.")
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the node's configuration `file` (YAML)")
	cmd.Flags().BoolVar(&from.random, "random", false, "generate a random PIN")
	cmd.Flags().StringVar(&from.file, "new-pin-file", "", "`file` with the new PIN (mode 0600)")
	cmd.Flags().IntVar(&from.fd, "new-pin-fd", -1, "file `descriptor` from which the new PIN is read")
	cmd.Flags().BoolVar(&tokenOnly, "token-only", false, "do not update the file in hsm.pin, for example on a read-only secrets mount")
	cmd.MarkFlagsMutuallyExclusive("random", "new-pin-file", "new-pin-fd")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}
