package integrations

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func agentCommand(e *cli.Env) *cobra.Command {
	var socket, group, address, tokenFile string
	var noRenew bool
	c := &cobra.Command{
		Use: "agent", Short: "Serve the API on a Unix socket or a loopback port for programs that have no credential", Args: cobra.NoArgs,
		Long: `Run an agent that calls the cluster with your token or certificate, and renews it before it expires. Programs on this
machine connect to the socket with REST, gRPC or Ethereum's JSON-RPC, without TLS. Anyone who can open the socket acts as you, but
cannot create, renew or revoke credentials. The agent runs in the foreground.

For programs that cannot use a socket, --listen serves a loopback port. Each request there must carry the token from
--listen-token-file, as Authorization: Bearer or as X-Vault-Token. See conclave help programs.`,
		Example: "  conclave agent --cert shop.crt --key shop.key --socket /run/shop/conclave.sock",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			brief, cancel := context.WithTimeout(cmd.Context(), 3*time.Second) // without a quorum it may still have to decrypt
			_, err := c.ListClasses(brief, &vaultpb.ListClassesRequest{})      // which everybody may
			cancel()
			if kind.Of(err) == kind.Unauthenticated {
				return err
			} else if err != nil {
				e.Say("warning: the cluster does not answer yet: %v", err)
			}
			var port, unix net.Listener
			var token string
			if cmd.Flags().Changed("listen") {
				if port, err = agent.ListenLoopback(address); err != nil {
					return cli.BadArgument("--listen: "+err.Error(), "")
				}
				defer func() { _ = port.Close() }() // for the errors below; serving closes it too
				if token, err = portToken(tokenFile); err != nil {
					return cli.BadArgument("--listen-token-file: "+err.Error(), "")
				}
			}
			if cmd.Flags().Changed("socket") || port == nil {
				if unix, err = listenUnix(socket, group); err != nil {
					return cli.BadArgument("--socket: "+err.Error(), "")
				}
			} else if group != "" {
				return cli.BadArgument("--group applies only to --socket", "give other users a copy of the --listen-token-file")
			}
			log := slog.New(slog.NewTextHandler(e.Deps.Stderr, nil))
			g, ctx := errgroup.WithContext(cmd.Context())
			cmd.SetContext(ctx)
			if unix != nil {
				e.Say("conclave agent: ready at %s", socket)
				g.Go(func() error { return agent.Serve(ctx, unix, c, api.Relayed, log) })
			}
			if port != nil {
				e.Say("conclave agent: ready at http://%s", port.Addr())
				g.Go(func() error { return agent.ServeLoopback(ctx, port, token, c, api.Relayed, log) })
			}
			if !noRenew {
				credentials.KeepRenewing(e, cmd, c)
			}
			return g.Wait()
		}),
	}
	c.Flags().StringVar(&socket, "socket", "", "`path` of the socket; only you can open it")
	c.Flags().StringVar(&group, "group", "", "also allow this group to open the socket")
	e.GuardCredentialsIf(c, func() bool { return !noRenew })
	c.Flags().BoolVar(&noRenew, "no-renew", false,
		"do not renew the credential, for example if an external CA does; changed files are still reloaded")
	c.Flags().StringVar(&address, "listen", "", "loopback `address` to serve, such as 127.0.0.1:8100")
	c.Flags().StringVar(&tokenFile, "listen-token-file", "", "`file` with the token that callers of --listen must send; created if absent")
	c.MarkFlagsOneRequired("socket", "listen")
	c.MarkFlagsRequiredTogether("listen", "listen-token-file")
	return c
}

// listenUnix makes a socket that at no moment others can open. It replaces the socket of an agent that was killed, and nothing else.
func listenUnix(path, group string) (net.Listener, error) {
	if path == "" || path[0] == '@' { // an abstract socket has no permissions
		return nil, errors.New("give the path of a file")
	}
	if err := wholefile.CheckFolder(path); errors.Is(err, wholefile.ErrForeignLink) { // Listen reports the other errors
		return nil, err
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		if conn, err := net.Dial("unix", path); err == nil {
			_ = conn.Close()
		} else if errors.Is(err, system.ErrConnectionRefused) {
			_ = wholefile.Unlink(path) // if it stays, Listen says so
		}
	}
	return listenPrivately(path, group)
}
