package ops

import (
	"log/slog"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kms"
)

func kmsPluginCommand(e *cli.Env) *cobra.Command {
	var cfg kms.Config
	var socket, group string
	var attempt time.Duration
	var noRenew bool
	c := &cobra.Command{
		Use: "kms-plugin", Short: "Encrypt the secrets of Kubernetes with a key of the cluster", Args: cobra.NoArgs,
		Long: `A KMS v2 plugin for kube-apiserver, on the same machine. It calls the cluster with your token or certificate, and renews that in time. It stays in the foreground.
Whoever can open the socket can decrypt what Kubernetes has stored. Here --key names the cluster's key; the private key of a certificate is in CONCLAVE_KEY.
The steps: conclave help kubernetes`,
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
				KeepRenewing(e, cmd, renewing)
			}
			return g.Wait()
		}),
	}
	c.Flags().StringVar(&cfg.Key, "key", "", "`name` of the key, one of aes-256-gcm")
	c.Flags().StringVar(&socket, "socket", "", "`path` of the socket; only you can open it")
	c.Flags().StringVar(&group, "group", "", "this group can open the socket, too")
	c.Flags().StringVar(&cfg.StateFile, "state", "", "`file` that lets the plugin start without a quorum; it holds no secret, and must outlast a reboot")
	c.Flags().DurationVar(&attempt, "node-timeout", kms.DefaultAttemptTimeout, "how long one node may take before the next is asked")
	c.Flags().BoolVar(&noRenew, "no-renew", false, "something else renews the credential; new files are still taken up")
	cli.Required(c, "key", "socket")
	e.CompleteFlag(c, "key", cli.KeyNames)
	return c
}
