package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// JoinCommand is `conclave join`.
func JoinCommand(env *cli.Env) *cobra.Command {
	var settings draftFlags
	var withSettings bool
	cmd := &cobra.Command{
		Use:   "join",
		Short: "Add this machine to a cluster",
		Long: "Ask for a join token, create the node's HSM token and PIN, and join the cluster. Then start the node. An administrator " +
			"creates the token with: conclave node token NAME\n\n" +
			"Paste the token at the prompt, or pass it on standard input.\n\n" + draftHelp + "\n\n" +
			"For 90 days after a restore from a backup, the command also lists how this node's settings differ from the lost node's.",
		Example: "  sudo -u conclave conclave join\n  conclave join --config n2.yaml --api 10.0.0.2 < n2.token",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 { // cobra's own error would repeat the token
				return cli.BadArgument("join takes no arguments, because other users of this machine can read them",
					"run conclave join, and paste the token at the prompt")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return join(cmd, env, &settings, withSettings) },
	}
	settings.register(cmd)
	settings.flags.BoolVar(&settings.values.Witness, "witness", false, "join as a witness, which votes and never uses a key")
	cmd.Flags().AddFlagSet(settings.flags)
	cmd.Flags().BoolVar(&withSettings, "restore-settings", false, "after a restore, add the lost node's settings to the settings file")
	return cmd
}

func join(cmd *cobra.Command, env *cli.Env, settings *draftFlags, withSettings bool) error {
	t, err := readJoinToken(cmd.Context(), env)
	if err != nil {
		return err
	}
	settings.values.Node = cmp.Or(settings.values.Node, string(t.Node))
	if peer, err := netip.ParseAddrPort(t.Doors[0].Addr); err == nil {
		settings.network.peer = peer.Addr()
	}
	cfg, err := settings.load(cmd)
	if err != nil {
		return err
	}
	joined, err := node.Join(cmd.Context(), cfg, t)
	if joined.MadePIN {
		cmd.PrintErrln(token.MadePIN(cfg))
	}
	if err != nil {
		return settings.discard(err)
	}
	settings.announce(cmd, cfg)
	if joined.Warning != "" {
		env.Say("warning: %s", joined.Warning)
	}
	switch {
	case joined.Saved != nil && withSettings:
		cmd.PrintErrln(joined.Saved.Review(cfg, settings.path()))
	case joined.Saved != nil:
		cmd.PrintErrln(joined.Saved.Review(cfg, ""))
	case withSettings:
		cmd.PrintErrln("No settings were added, because the cluster has none from a recent restore. Compare the file with another node's.")
	}
	return env.PrintText(
		cli.Object{
			{Name: "node", Value: cfg.Node}, {Name: "cluster", Value: t.Cluster}, {Name: "config", Value: settings.path()},
			{Name: "fingerprint", Value: joined.Fingerprint.Spoken("-")}, {Name: "key_words", Value: ceremony.Words(joined.Fingerprint, " ")},
		},
		fmt.Sprintf("Node %s has joined cluster %s.\nThe fingerprint of its keys is:\n\n  %s\n\n"+
			"In a recovery, read the custodians these verification words instead:\n\n  %s\n\nStart it:\n\n  %s\n",
			cfg.Node, t.Cluster, joined.Fingerprint.Spoken("\n  "), ceremony.Words(joined.Fingerprint, "\n  "), settings.startCommand()))
}

func readJoinToken(ctx context.Context, env *cli.Env) (members.JoinToken, error) {
	text, err := pasted(ctx, env)
	defer clear(text)
	if err != nil {
		return members.JoinToken{}, fmt.Errorf("reading the join token: %w; it can also come from a file: conclave join < FILE", err)
	}
	// Mail and chat programs break long lines.
	text = bytes.Join(bytes.Fields(textfile.Unmarked(text)), nil)
	defer clear(text)
	t, err := members.ParseJoinToken(string(text))
	if len(text) == 0 {
		err = errors.New("no join token was given")
	}
	if err != nil {
		return t, cli.BadArgument(err.Error(), "paste exactly one whole line from: conclave node token NAME")
	}
	return t, nil
}

func pasted(ctx context.Context, env *cli.Env) ([]byte, error) {
	if env.Person() {
		return env.Prompt(ctx, "Paste the join token (it is not shown)")
	}
	in, err := cli.OpenInput(ctx, env, cli.StandardStream)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	return wholefile.ReadLimited(in, node.MaxJoinToken)
}
