package integrations

import (
	"log/slog"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/p11"
)

// relayPatience covers a restart of the token by a service manager.
const relayPatience = 10 * time.Second

func p11Command(e *cli.Env) *cobra.Command {
	var cfg p11.Config
	var socket, group string
	var noRenew, relay bool
	c := &cobra.Command{
		Use: "p11", Short: "Offer signing keys as a PKCS #11 token, to ssh, openssl and others", Args: cobra.NoArgs,
		Long: `Programs load p11-kit-client.so (Debian: p11-kit-modules), which connects to the socket given by
P11_KIT_SERVER_ADDRESS=unix:path=PATH. The token is read-only and has no PIN: anyone who can open the socket signs as you. Each
version of a key is an object, with the label NAME@VERSION.

A program that must outlast a restart of the token uses P11_KIT_SERVER_ADDRESS="|conclave p11 --relay --socket PATH" instead.

The command runs in the foreground, renews your token or certificate before it expires, and logs each signature and the reason for
each refusal. See conclave help pkcs11.`,
		Example: "  conclave p11 --socket /run/ci/p11.sock --offer release/app --certificates /etc/ci/certs",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if runtime.GOOS == "windows" {
				return cli.BadArgument("this command needs Linux or macOS, because Windows does not tell who has connected to a socket", "")
			}
			if cfg.ApprovalWait < 0 {
				return cli.BadArgument("--wait-for-approval is negative", "")
			}
			cfg.Client, cfg.OtherUsers, cfg.Logger = c, group != "", slog.New(slog.NewTextHandler(e.Deps.Stderr, nil))
			token := p11.New(cfg)
			labels, err := token.Labels(cmd.Context())
			switch {
			case err == nil && len(labels) == 0:
				e.Say("warning: the token is empty: no active RSA or ECDSA signing key is visible to you")
			case err == nil:
				for _, label := range labels {
					e.Say("the token has %s", label)
				}
			case slices.Contains([]kind.Kind{kind.Unavailable, kind.Deadline, kind.Sealed, kind.Uninitialised}, kind.Of(err)):
				e.Say("warning: the cluster does not answer yet: %v", err)
			default:
				return err
			}
			l, err := listenUnix(socket, group)
			if err != nil {
				return cli.BadArgument("--socket: "+err.Error(), "")
			}
			e.Say("conclave p11: ready at %s", socket)
			g, ctx := errgroup.WithContext(cmd.Context())
			cmd.SetContext(ctx)
			g.Go(func() error { return token.Serve(ctx, l) })
			if !noRenew {
				credentials.KeepRenewing(e, cmd, c)
			}
			return g.Wait()
		}),
	}
	serve := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if !relay {
			return serve(cmd, args)
		}
		r := p11.Relay{Socket: socket, Patience: relayPatience, Logger: slog.New(slog.NewTextHandler(e.Deps.Stderr, nil))}
		return r.Run(cmd.Context(), e.Deps.Stdin, e.Deps.Stdout)
	}
	c.Flags().BoolVar(&relay, "relay", false, "connect one program to the token at --socket, across restarts; p11-kit runs this")
	c.Flags().StringVar(&socket, "socket", "", "`path` of the socket; only you can open it")
	c.Flags().StringVar(&group, "group", "", "also allow this group to open the socket")
	listflag.LinesVar(c.Flags(), &cfg.Keys, "offer",
		"`name` of a key to offer; repeatable (if omitted, all RSA and ECDSA signing keys that you may see)")
	c.Flags().StringVar(&cfg.Certificates, "certificates", "",
		"`directory` with the keys' certificates and their chains, in files such as *.pem, *.crt, *.cer or *.p7b")
	c.Flags().DurationVar(&cfg.ApprovalWait, "wait-for-approval", 0,
		"how long to wait when a signature needs approval; if omitted, signing fails immediately")
	c.Flags().BoolVar(&cfg.DryRun, "dry-run", false, "log the digest instead of signing it, for use with conclave request approve --digest")
	e.GuardCredentialsIf(c, func() bool { return !noRenew })
	c.Flags().BoolVar(&noRenew, "no-renew", false,
		"do not renew the credential, for example if an external CA does; changed files are still reloaded")
	for _, ofTheToken := range []string{"group", "offer", "certificates", "wait-for-approval", "dry-run", "no-renew"} {
		c.MarkFlagsMutuallyExclusive("relay", ofTheToken)
	}
	e.CompleteFlag(c, "offer", cli.KeyNames)
	cli.Required(c, "socket")
	return c
}
