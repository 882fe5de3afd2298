package ca

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/net/netutil"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/publish"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var issuedTable = cli.Layout{
	Brief: []cli.Column{cli.At("serial"), {Title: "ENDS", Value: cli.EndOf("not_after")}, {Title: "REVOKED", Value: cli.At("cause").Value}, cli.At("names")},
	Wide:  slices.Concat(cli.ColumnsOf("serial", "version", "template", "names", "issued_at", "not_after"), []cli.Column{{Title: "ISSUED TO", Value: cli.Who("issued_to")}}, cli.ColumnsOf("revoked_at", "cause")),
}

func caCertificates(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	req := &vaultpb.ListIssuedRequest{}
	c := ofIssuer(e, "certificates NAME", "List what an authority has issued, and has not ended", func(cmd *cobra.Command, c *client.Client, args []string) error {
		req.Name = args[0]
		return cli.PrintList(cmd, e, &pages, c.ListIssued, req, issuedTable)
	})
	c.Long = "The lifecycle log has those that have ended, too: conclave log list --action key.issue"
	c.Flags().BoolVar(&req.Revoked, "revoked", false, "only those that are")
	c.Flags().StringVar(&req.Named, "named", "", "only those with a name that contains this `text`")
	c.Flags().Var(cli.Period{Into: &req.EndsWithin}, "due", "only those that end within this time: 14d")
	pages.Flags(c)
	return c
}

func caGet(e *cli.Env) *cobra.Command {
	var out string
	c := ofIssuer(e, "get NAME SERIAL", "Fetch a certificate that an authority has issued", func(cmd *cobra.Command, c *client.Client, args []string) error {
		reply, err := c.GetIssued(cmd.Context(), &vaultpb.GetIssuedRequest{Name: args[0], Serial: args[1]})
		if err != nil {
			return err
		}
		if cause := reply.GetIssued().GetCause(); cause != "" {
			reply.Warning = "the certificate is revoked: " + cause
		}
		return handOut(e, reply, out, served(reply))
	})
	c.Flags().StringVar(&out, "out", cli.StandardStream, "`file` to write it to")
	return c
}

func caRevoke(e *cli.Env) *cobra.Command {
	req := &vaultpb.RevokeIssuedRequest{}
	var file string
	c := ofIssuer(e, "revoke NAME [SERIAL]", "Revoke a certificate, for good", func(cmd *cobra.Command, c *client.Client, args []string) error {
		if (file == "") == (len(args) == 1) {
			return cli.BadArgument("give a serial number, or --certificate FILE", "conclave ca certificates "+args[0])
		}
		if req.RequestId, req.Name = e.Flags.RequestID, args[0]; file == "" {
			req.Serial = args[1]
		} else if text, err := readChain(e, file, "give one certificate"); err != nil {
			return err
		} else {
			req.Certificate = string(text)
		}
		if err := e.Confirm(cmd.Context(), fmt.Sprintf("Certificate %s of %s is revoked, for good.", cmp.Or(file, req.GetSerial()), args[0])); err != nil {
			return err
		}
		reply, err := c.RevokeIssued(cmd.Context(), req)
		if err != nil {
			return err
		}
		warnOfIssue(e, reply)
		return e.Print(issuedObject(reply))
	})
	c.Long = "When the command returns, every node says so to verifiers. They learn it when they ask next. Whoever asked for a certificate can revoke it; others need a grant of revoke-issued."
	c.Flags().StringVar(&file, "certificate", "", "`file` with the certificate, in the place of its serial number")
	c.Flags().StringVar(&req.Cause, "cause", "", "what verifiers are told: "+strings.Join(fsm.Causes(), ", "))
	c.Flags().StringVar(&req.Reason, "reason", "", "why, for the log")
	cli.Complete(c, "cause", fsm.Causes()...)
	e.AsksFirst(c)
	return c
}

func fetchPublished(ctx context.Context, c *client.Client, name, file string) ([]byte, error) {
	reply, err := c.GetPublished(ctx, &vaultpb.GetPublishedRequest{Name: name, File: file})
	return reply.GetBody(), err
}

func caCRL(e *cli.Env) *cobra.Command {
	var out string
	var version uint32
	var der bool
	c := ofIssuer(e, "crl NAME", "Write the list of an authority's revoked certificates", func(cmd *cobra.Command, c *client.Client, args []string) error {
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
	c.Long = "In PEM the file has a list for each version of the authority's key whose certificate has not ended. A list is good for seven days."
	c.Flags().StringVar(&out, "out", cli.StandardStream, "`file` to write it to")
	c.Flags().Var(cli.VersionNumber{Into: &version}, "version", "only the list of this version")
	c.Flags().BoolVar(&der, "der", false, "one list in DER, and not PEM")
	return c
}

func caChain(e *cli.Env) *cobra.Command {
	var out string
	var root bool
	c := ofIssuer(e, "chain NAME", "Write an authority's certificate and those above it", func(cmd *cobra.Command, c *client.Client, args []string) error {
		file := "-/chain.pem"
		if root {
			file = "-/root.pem"
		}
		text, err := fetchPublished(cmd.Context(), c, args[0], file)
		if err != nil {
			return err
		}
		return writePublic(e, out, text)
	})
	c.Flags().StringVar(&out, "out", cli.StandardStream, "`file` to write them to")
	c.Flags().BoolVar(&root, "root", false, "only the root, which is what verifiers trust")
	return c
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
		Use: "serve", Short: "Serve revocations and certificates to verifiers, by plain HTTP", Args: cobra.NoArgs,
		Long: `Verifiers fetch CRLs and ask OCSP without TLS, and nodes speak nothing else. This command passes their questions on to whichever node answers. It holds no secret and no state, so run it where verifiers reach it, and more than once.

It needs CONCLAVE_ADDR and CONCLAVE_CACERT. It shows no credential, even if it has one, so it serves published authorities only.`,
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
	c.Flags().StringVar(&listen, "listen", "", "`address` to listen at: host:port")
	cli.Required(c, "listen")
	return c
}
