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
	"github.com/conclave-vault/conclave/internal/suggest"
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
	c := ofIssuer(e, "certificates NAME", "List the unexpired certificates that a CA has issued", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		req.Name = args[0]
		return cli.PrintList(cmd, e, &pages, c.ListIssued, req, issuedTable)
	})
	c.Long = "List the unexpired certificates that a CA has issued. The lifecycle log also has the expired ones: " +
		"conclave log list --action key.issue"
	c.Flags().BoolVar(&req.Revoked, "revoked", false, "only revoked certificates")
	c.Flags().StringVar(&req.Named, "named", "", "only certificates with a name that contains this `text`")
	c.Flags().Var(cli.Period{Into: &req.EndsWithin}, "due", "only certificates that expire within this time, for example 14d")
	pages.Flags(c)
	return c
}

func caGet(e *cli.Env) *cobra.Command {
	var out string
	c := ofIssuer(e, "get NAME SERIAL", "Fetch a certificate that a CA has issued", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		reply, err := c.GetIssued(cmd.Context(), &vaultpb.GetIssuedRequest{Name: args[0], Serial: args[1]})
		if err != nil {
			return err
		}
		if cause := reply.GetIssued().GetCause(); cause != "" {
			reply.Warning = "the certificate is revoked: " + cause
		}
		return handOut(e, reply, out, served(reply))
	})
	c.Long = c.Short + ". conclave ca certificates lists the serial numbers. For the CA itself, use conclave ca show."
	c.Flags().StringVar(&out, "out", cli.StandardStream, "output `file`")
	return c
}

func caRevoke(e *cli.Env) *cobra.Command {
	req := &vaultpb.RevokeIssuedRequest{}
	var file string
	c := ofIssuer(e, "revoke NAME [SERIAL]", "Revoke a certificate permanently", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		if (file == "") == (len(args) == 1) {
			return cli.BadArgument("give a serial number, or --certificate FILE",
				suggest.Command("conclave ca certificates %s", args[0]))
		}
		if req.RequestId, req.Name = e.Flags.RequestID, args[0]; file == "" {
			req.Serial = args[1]
		} else if text, err := readChain(e, file, "give one certificate", nil); err != nil {
			return err
		} else {
			req.Certificate = string(text)
		}
		if err := e.Confirm(cmd.Context(),
			fmt.Sprintf("Certificate %s of %s will be revoked permanently.", cmp.Or(file, req.GetSerial()), args[0])); err != nil {
			return err
		}
		reply, err := c.RevokeIssued(cmd.Context(), req)
		if err != nil {
			return err
		}
		warnOfIssue(e, reply)
		return e.Print(issuedObject(reply))
	})
	c.Long = "When the command returns, every node reports the certificate as revoked. Verifiers find out the next time that they check. " +
		"You can revoke a certificate that you requested. To revoke any other, you need a grant of revoke-issued."
	c.Flags().StringVar(&file, "certificate", "", "`file` with the certificate, instead of its serial number")
	c.Flags().StringVar(&req.Cause, "cause", "", "revocation reason that verifiers see: "+strings.Join(fsm.Causes(), ", "))
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	c.Flags().Uint32Var(&req.ImportedVersion, "imported-version", 0,
		"imported key `version` that issued SERIAL before its import; the cluster has no record of such certificates")
	c.MarkFlagsMutuallyExclusive("certificate", "imported-version")
	cli.Complete(c, "cause", fsm.Causes()...)
	e.AsksFirst(c)
	return c
}

func fetchPublished(ctx context.Context, c *client.Client, name, file string) ([]byte, error) {
	reply, err := c.GetPublished(ctx, &vaultpb.GetPublishedRequest{Name: name, File: file})
	return reply.GetBody(), err
}

// fetchBundle is fetchPublished for a file that release 0.6 added. An older node answers as if the CA lacked the file,
// which would send the user looking for a fault in the CA.
func fetchBundle(ctx context.Context, c *client.Client, name, file string) ([]byte, error) {
	const levelOfRelease = 5
	text, err := fetchPublished(ctx, c, name, file)
	if kind.Of(err) != kind.NotFound {
		return text, err
	}
	status, statusErr := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	_, chainErr := fetchPublished(ctx, c, name, "-/chain.pem")
	if statusErr != nil || chainErr != nil || status.GetFeatureLevel() >= levelOfRelease {
		return nil, err
	}
	return nil, kind.New(kind.NotFound, "a node of release 0.5 or earlier does not publish "+file+"; ask an upgraded node",
		map[string]string{kind.MetaTry: "conclave status"})
}

func caCRL(e *cli.Env) *cobra.Command {
	var out string
	var version uint32
	var der, chain bool
	c := ofIssuer(e, "crl NAME", "Write a CA's certificate revocation list (CRL)", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		if chain {
			lists, err := fetchBundle(cmd.Context(), c, args[0], "-/crls.pem")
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
	var root, roots bool
	c := ofIssuer(e, "chain NAME", "Write a CA's certificate and its chain",
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			file, fetch := "-/chain.pem", fetchPublished
			if root {
				file = "-/root.pem"
			} else if roots {
				file, fetch = "-/roots.pem", fetchBundle
			}
			text, err := fetch(cmd.Context(), c, args[0], file)
			if err != nil {
				return err
			}
			return writePublic(e, out, text)
		})
	c.Flags().StringVar(&out, "out", cli.StandardStream, "output `file`")
	c.Flags().BoolVar(&root, "root", false, "only the root, which is what verifiers trust")
	c.Flags().BoolVar(&roots, "roots", false, "every root that verifiers need: both the old and the new one during a replacement")
	c.MarkFlagsMutuallyExclusive("root", "roots")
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
