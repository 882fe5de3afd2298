package ca

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/net/netutil"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/publish"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func fetchPublished(ctx context.Context, c *client.Client, name, file string) ([]byte, error) {
	reply, err := c.GetPublished(ctx, &vaultpb.GetPublishedRequest{Name: name, File: file})
	return reply.GetBody(), err
}

// fetchBundle is fetchPublished for all roots of a CA, or all CRLs of its chain. It warns of what the bundle lacks.
func fetchBundle(ctx context.Context, e *cli.Env, c *client.Client, name, file string) ([]byte, error) {
	reply, err := c.GetPublished(ctx, &vaultpb.GetPublishedRequest{Name: name, File: file})
	e.Warn(reply.GetWarnings())
	return reply.GetBody(), err
}

func caCRL(e *cli.Env) *cobra.Command {
	var out string
	var version uint32
	var der, chain bool
	c := ofIssuer(e, "crl NAME", "Write a CA's certificate revocation list (CRL)", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		if chain {
			lists, err := fetchBundle(cmd.Context(), e, c, args[0], "-/crls.pem")
			if err != nil {
				return err
			}
			return writePublic(e, out, lists)
		}
		reply, err := c.GetIssuer(cmd.Context(), &vaultpb.GetIssuerRequest{Name: args[0]})
		if err != nil {
			return err
		}
		versions := []uint32{cmp.Or(version, reply.GetIssuer().GetVersion())}
		for _, older := range reply.GetIssuer().GetCertificates() {
			if version == 0 && !der && older.GetVersion() != versions[0] && older.GetNotAfter().AsTime().After(time.Now()) {
				versions = append(versions, older.GetVersion())
			}
		}
		var lists []byte
		for n, v := range versions {
			list, err := fetchPublished(cmd.Context(), c, args[0], fmt.Sprintf("-/%d.crl", v))
			if n > 0 && kind.Of(err) == kind.NotFound {
				e.Say("warning: %v", err)
				continue
			} else if err != nil {
				return err
			}
			if !der {
				list = pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list})
			}
			lists = append(lists, list...)
		}
		return writePublic(e, out, lists)
	})
	c.Long = "Write a CA's certificate revocation list (CRL). PEM output has one CRL for each version of the CA's key whose certificate " +
		"has not expired. A CRL is valid for seven days."
	c.Flags().StringVar(&out, "out", cli.StandardStream, "output `file`")
	c.Flags().Var(cli.VersionNumber{Into: &version}, "version", "only the CRL of this key version")
	c.Flags().BoolVar(&der, "der", false, "write a single CRL in DER instead of PEM")
	c.Flags().BoolVar(&chain, "chain", false,
		"add the CRLs of the CAs above it that are published or that you may read, as nginx and openssl -crl_check_all need")
	c.MarkFlagsMutuallyExclusive("chain", "der")
	c.MarkFlagsMutuallyExclusive("chain", "version")
	return c
}

func caChain(e *cli.Env) *cobra.Command {
	var out string
	var root, roots, versions bool
	c := ofIssuer(e, "chain NAME", "Write a CA's certificate and its chain",
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			var text []byte
			var err error
			switch {
			case versions:
				text, err = ownCertificates(cmd.Context(), c, args[0])
			case root:
				text, err = fetchPublished(cmd.Context(), c, args[0], "-/root.pem")
			case roots:
				text, err = fetchBundle(cmd.Context(), e, c, args[0], "-/roots.pem")
			default:
				text, err = fetchPublished(cmd.Context(), c, args[0], "-/chain.pem")
			}
			if err != nil {
				return err
			}
			return writePublic(e, out, text)
		})
	c.Flags().StringVar(&out, "out", cli.StandardStream, "output `file`")
	c.Flags().BoolVar(&root, "root", false, "only the root, which is what verifiers trust")
	c.Flags().BoolVar(&roots, "roots", false, "every root that verifiers need: both the old and the new one during a replacement")
	c.Flags().BoolVar(&versions, "versions", false,
		"only the CA's own certificates, one for each key version in good standing, as a trust rule that names this CA needs")
	c.MarkFlagsMutuallyExclusive("root", "roots", "versions")
	return c
}

// ownCertificates returns the unexpired certificate of each version that has no warning, as a revoked or compromised one has.
func ownCertificates(ctx context.Context, c *client.Client, name string) (text []byte, _ error) {
	reply, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: name})
	if err != nil {
		return nil, err
	}
	for _, one := range reply.GetIssuer().GetCertificates() {
		own, _ := pem.Decode([]byte(one.GetChain()))
		if own != nil && one.GetWarning() == "" && one.GetNotAfter().AsTime().After(time.Now()) {
			text = append(text, pem.EncodeToMemory(own)...)
		}
	}
	if text == nil {
		return nil, kind.New(kind.NotFound, name+" has no X.509 certificate in good standing",
			map[string]string{kind.MetaTry: suggest.Command("conclave ca show %s", name)})
	}
	return text, nil
}

// strangersClient shows no credential.
func strangersClient(e *cli.Env) (*client.Client, error) {
	cfg, err := e.ConfigOf("", "")
	if err != nil {
		return nil, err
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil, cli.BadArgument(err.Error(), "")
	}
	return c, nil
}

// Limits of ca serve, which strangers call.
const (
	serveConnections = 1024
	serveTimeout     = 30 * time.Second
)

func caServe(e *cli.Env) *cobra.Command {
	var listen string
	c := &cobra.Command{
		Use: "serve", Short: "Serve revocations and certificates to verifiers over plain HTTP", Args: cobra.NoArgs,
		Long: "Verifiers fetch CRLs and send OCSP requests over plain HTTP, but nodes accept only TLS. This command forwards those requests " +
			"to any node that responds. It holds no secrets and no state, so you can run several instances wherever verifiers can reach " +
			"them.\n\n" +
			"It needs CONCLAVE_ADDR and CONCLAVE_CACERT. It never presents a credential, even if one is configured, so it serves only " +
			"published CAs.",
		Example: "  conclave ca serve --listen :80",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := strangersClient(e)
			if err != nil {
				return err
			}
			defer c.Close()
			l, err := net.Listen("tcp", listen)
			if err != nil {
				return cli.BadArgument("--listen: "+err.Error(), "")
			}
			server := &http.Server{
				Handler:     http.TimeoutHandler(publish.New(c), serveTimeout/2, "no node of the cluster answers\n"),
				ReadTimeout: serveTimeout / 3, WriteTimeout: serveTimeout, MaxHeaderBytes: 16 << 10,
			}
			defer context.AfterFunc(cmd.Context(), func() { _ = server.Close() })()
			e.Say("conclave ca serve: ready at http://%s", l.Addr())
			if err := server.Serve(netutil.LimitListener(l, serveConnections)); !errors.Is(err, http.ErrServerClosed) {
				return err
			}
			return nil
		},
	}
	c.Flags().StringVar(&listen, "listen", "", "`address` to listen on, as host:port")
	cli.Required(c, "listen")
	return c
}
