package integrations

import (
	"log/slog"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kms"
)

func kmsPluginCommand(e *cli.Env) *cobra.Command {
	var cfg kms.Config
	var socket, group string
	var attempt time.Duration
	var noRenew bool
	c := &cobra.Command{
		Use: "kms-plugin", Short: "Encrypt Kubernetes secrets with a key in the cluster", Args: cobra.NoArgs,
		Long: `Run a KMS v2 plugin for a kube-apiserver on the same machine. The plugin runs in the foreground. It calls the cluster with
your token or certificate, and renews it before it expires. Anyone who can open the socket can decrypt what Kubernetes has stored.

In this command, --key names the key in the cluster, so use CONCLAVE_KEY for your certificate's private key. For the setup, see:
conclave help kubernetes`,
		Example: "  conclave kms-plugin --key kubernetes/prod --socket kms.sock --state kms.json",
		RunE: e.WithClient(func(cmd *cobra.Command, renewing *client.Client, _ []string) (err error) {
			switch {
			case e.Flags.Discover:
				return cli.BadArgument("the plugin does not discover nodes, because that needs a quorum", "name all nodes in CONCLAVE_ADDR (or --addr)")
			case attempt <= 0:
				return cli.BadArgument("--node-timeout must be longer than zero", "")
			}
			if cfg.Client, err = e.Config(); err != nil {
				return err
			}
			cfg.Logger = slog.New(slog.NewTextHandler(e.Deps.Stderr, nil))
			cfg.Client.AttemptTimeout, cfg.Client.Logger = attempt, slog.New(slog.NewTextHandler(e.Deps.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
			plugin, err := kms.New(cfg)
			if err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			defer plugin.Close()
			l, err := listenUnix(socket, group) // before any call: the cluster may have no quorum
			if err != nil {
				return cli.BadArgument("--socket: "+err.Error(), "")
			}
			if cfg.StateFile == "" {
				e.Say("warning: without --state, the plugin needs a cluster with a quorum after each start")
			}
			e.Say("conclave kms-plugin: ready at %s", socket)
			g, ctx := errgroup.WithContext(cmd.Context())
			cmd.SetContext(ctx)
			g.Go(func() error { return plugin.Serve(ctx, l) })
			if !noRenew {
				credentials.KeepRenewing(e, cmd, renewing)
			}
			return g.Wait()
		}),
	}
	c.Flags().StringVar(&cfg.Key, "key", "", "`name` of an aes-256-gcm key")
	c.Flags().StringVar(&socket, "socket", "", "`path` of the socket; only you can open it")
	c.Flags().StringVar(&group, "group", "", "also allow this group to open the socket")
	c.Flags().StringVar(&cfg.StateFile, "state", "",
		"`file` that lets the plugin start without a quorum; it holds no secret, and must survive a reboot")
	c.Flags().DurationVar(&attempt, "node-timeout", kms.DefaultAttemptTimeout, "how long to wait for a node before trying the next")
	e.GuardCredentialsIf(c, func() bool { return !noRenew })
	c.Flags().BoolVar(&noRenew, "no-renew", false, "do not renew the credential; changed files are still reloaded")
	cli.Required(c, "key", "socket")
	e.CompleteFlag(c, "key", cli.KeyNames)
	return c
}
