package integrations

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/system"
)

func agentCommand(e *cli.Env) *cobra.Command {
	var socket, group string
	var noRenew bool
	c := &cobra.Command{
		Use: "agent", Short: "Serve the API on a Unix socket for programs that have no credential", Args: cobra.NoArgs,
		Long: `Run an agent that calls the cluster with your token or certificate, and renews it before it expires. Programs on this
machine connect to the socket with REST, gRPC or Ethereum's JSON-RPC, without TLS. Anyone who can open the socket acts as you, but
cannot create, renew or revoke credentials. The agent runs in the foreground.`,
		Example: "  conclave agent --token-file shop.token --socket /run/shop/conclave.sock",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			brief, cancel := context.WithTimeout(cmd.Context(), 3*time.Second) // without a quorum it may still have to decrypt
			_, err := c.ListClasses(brief, &vaultpb.ListClassesRequest{})      // which everybody may
			cancel()
			if kind.Of(err) == kind.Unauthenticated {
				return err
			} else if err != nil {
				e.Say("warning: the cluster does not answer yet: %v", err)
			}
			l, err := listenUnix(socket, group)
			if err != nil {
				return cli.BadArgument("--socket: "+err.Error(), "")
			}
			e.Say("conclave agent: ready at %s", socket)
			g, ctx := errgroup.WithContext(cmd.Context())
			cmd.SetContext(ctx)
			g.Go(func() error { return agent.Serve(ctx, l, c, api.Relayed) })
			if !noRenew {
				credentials.KeepRenewing(e, cmd, c)
			}
			return g.Wait()
		}),
	}
	c.Flags().StringVar(&socket, "socket", "", "`path` of the socket; only you can open it")
	c.Flags().StringVar(&group, "group", "", "also allow this group to open the socket")
	c.Flags().BoolVar(&noRenew, "no-renew", false,
		"do not renew the credential, for example if an external CA does; changed files are still reloaded")
	cli.Required(c, "socket")
	return c
}

// listenUnix makes a socket that at no moment others can open. It replaces the socket of an agent that was killed, and nothing else.
func listenUnix(path, group string) (net.Listener, error) {
	if path == "" || path[0] == '@' { // an abstract socket has no permissions
		return nil, errors.New("give the path of a file")
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		if conn, err := net.Dial("unix", path); err == nil {
			_ = conn.Close()
		} else if errors.Is(err, system.ErrConnectionRefused) {
			_ = os.Remove(path) // if it stays, Listen says so
		}
	}
	return listenPrivately(path, group)
}
