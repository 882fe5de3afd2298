package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/access"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/console"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

func consoleCommand(e *cli.Env) *cobra.Command {
	var port uint16
	c := &cobra.Command{
		Use: "console", Short: "Serve the web console on this machine with your credentials", Args: cobra.NoArgs,
		Long: `Serve the console on this machine, with your certificate, token or session, or as a custodian. The command prints a one-time
link and runs in the foreground. You can also approve requests in this console, because this program has your key.

Every node serves the same pages at https://NODE/console/. `,
	}
	c.Flags().Uint16Var(&port, "port", 0, "loopback port to listen on (any free port if omitted)")
	return access.AsApprover(e, c, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		who, err := whoLooks(cmd.Context(), c)
		if err != nil {
			return err
		}
		trusted, err := pki.ParseTrusted(c.CACert())
		if err != nil {
			return err
		}
		listeners, err := listenLoopback(int(port))
		if err != nil {
			return cli.BadArgument("--port: "+err.Error(), "")
		}
		local := console.Local{Who: who, Decide: c.Decide, Trusted: trusted, Checkpoint: cli.StateFile(e, c.CACert(), "checkpoint")}
		handler, link := local.Handler(c, listeners[0].Addr().(*net.TCPAddr).Port)
		server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
		g, ctx := errgroup.WithContext(cmd.Context())
		context.AfterFunc(ctx, func() { _ = server.Close() })
		for _, l := range listeners {
			g.Go(func() error { return server.Serve(l) })
		}
		g.Go(func() error {
			e.Say("open this link; the first person to open it acts as %s, until you press Ctrl-C", who)
			if e.Structured() {
				return e.Print(cli.Object{{Name: "url", Value: link}, {Name: "who", Value: who}})
			}
			return e.WriteText(link + "\n") // in one line, however narrow the terminal is
		})
		if err := g.Wait(); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
}

// listenLoopback takes a port of IPv4, and of IPv6 where there is that. A browser tries both, and must find nobody else.
func listenLoopback(port int) ([]net.Listener, error) {
	v4, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	if err != nil {
		return nil, err
	}
	v6, err := net.ListenTCP("tcp6", &net.TCPAddr{IP: net.IPv6loopback, Port: v4.Addr().(*net.TCPAddr).Port})
	switch {
	case err == nil:
		return []net.Listener{v4, v6}, nil
	case errors.Is(err, system.ErrAddressUnavailable), errors.Is(err, system.ErrFamilyUnsupported):
		return []net.Listener{v4}, nil
	}
	return nil, errors.Join(fmt.Errorf("%w; try another", err), v4.Close())
}

// whoLooks asks the cluster. Without a quorum that takes too long, and the first page is needed most.
func whoLooks(ctx context.Context, c *client.Client) (string, error) {
	brief, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	self, err := c.GetSelf(brief, &vaultpb.GetSelfRequest{})
	if kind.Of(err) != kind.Unavailable && kind.Of(err) != kind.Deadline {
		return self.GetWho(), err
	}
	_, err = c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	return console.You, err
}
