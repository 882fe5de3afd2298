package ca

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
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
	var file, krlFile string
	var allVersions bool
	c := ofIssuer(e, "revoke NAME [SERIAL]", "Revoke a certificate permanently", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		if krlFile != "" {
			return revokeByKRL(cmd.Context(), e, c, args, krlFile, req.GetReason())
		}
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
		what := fmt.Sprintf("Certificate %s of %s will be revoked permanently.", cmp.Or(file, req.GetSerial()), args[0])
		if allVersions {
			if isLeaf(cmd.Context(), c, req) {
				return cli.BadArgument("--all-versions is for the certificate of a CA, and this is not one; nothing was revoked", "")
			}
			what += " So will every other valid certificate of the same CA, from any parent and for any version of its key, " +
				"including the one that it issues under now."
		}
		if err := e.Confirm(cmd.Context(), what); err != nil {
			return err
		}
		reply, err := c.RevokeIssued(cmd.Context(), req)
		if err != nil {
			return err
		}
		if allVersions {
			return revokeOthers(cmd.Context(), e, c, req, reply)
		}
		warnOfIssue(e, reply)
		return e.Print(issuedObject(reply))
	})
	c.Long = "When the command returns, every node reports the certificate as revoked. Verifiers find out the next time that they check. " +
		"You can revoke a certificate that you requested. To revoke any other, you need a grant of revoke-issued.\n\n" +
		"The serial number of an SSH certificate is decimal, or hexadecimal if it has a letter, a colon or 0x.\n\n" +
		"A CA that was renewed or replaced has several certificates. Revoking one of them names the others, and --all-versions revokes " +
		"them too. If that is interrupted, run the same command again."
	c.Flags().StringVar(&file, "certificate", "", "`file` with the certificate, instead of its serial number")
	c.Flags().StringVar(&req.Cause, "cause", "", "revocation reason that verifiers see: "+strings.Join(fsm.Causes(), ", "))
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	c.Flags().Uint32Var(&req.ImportedVersion, "imported-version", 0,
		"imported key `version` that issued SERIAL before its import; the cluster has no record of such certificates")
	c.Flags().BoolVar(&allVersions, "all-versions", false,
		"for the certificate of a CA: also revoke that CA's other valid certificates, with the same cause")
	c.Flags().StringVar(&krlFile, "crl", "", "for an SSH CA: revoke all that the KRL in this `file` revokes")
	for _, other := range []string{"certificate", "cause", "imported-version", "all-versions"} {
		c.MarkFlagsMutuallyExclusive("crl", other)
	}
	c.MarkFlagsMutuallyExclusive("certificate", "imported-version")
	c.MarkFlagsMutuallyExclusive("all-versions", "imported-version")
	cli.Complete(c, "cause", fsm.Causes()...)
	e.AsksFirst(c)
	return c
}

// isLeaf reports whether the certificate is known not to be a CA's. A caller may have the right to revoke it, but not to read it.
func isLeaf(ctx context.Context, c *client.Client, req *vaultpb.RevokeIssuedRequest) bool {
	if req.GetCertificate() == "" {
		reply, _ := c.GetIssued(ctx, &vaultpb.GetIssuedRequest{Name: req.GetName(), Serial: req.GetSerial()})
		return reply.GetIssued().GetTemplate() != ""
	}
	block, _ := pem.Decode([]byte(req.GetCertificate()))
	if block == nil {
		return cli.SshKey.MatchString(req.GetCertificate())
	}
	first, err := x509.ParseCertificate(block.Bytes)
	return err == nil && !first.IsCA
}

// othersRemain begins the last part of a node's warning, which lists the CA's other certificates. It only shortens what is shown.
const othersRemain = "the CA has other certificates that are still valid"

// revokeOthers revokes the certificates that the first reply names, and those that later replies add. Each is a request of its own,
// so that its parent checks the caller's rights. One failure does not spare the rest.
func revokeOthers(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.RevokeIssuedRequest, first *vaultpb.IssuedReply) error {
	if first.GetAuthority() == nil {
		warnOfIssue(e, first)
		why := "only this certificate is revoked, because the node does not know it as a CA's; revoke the others by serial number"
		return errors.Join(e.Print(issuedObject(first)), kind.New(kind.Unsupported, why,
			map[string]string{kind.MetaTry: suggest.Command("conclave ca certificates %s", req.GetName())}))
	}
	queue := slices.Clone(first.GetAuthority().GetOthers())
	tried := map[[2]string]bool{}
	warn := func(reply *vaultpb.IssuedReply) {
		warning := reply.GetWarning()
		untried := func(one *vaultpb.Issued) bool { return !tried[[2]string{one.GetIssuer(), one.GetSerial()}] }
		if slices.ContainsFunc(reply.GetAuthority().GetOthers(), untried) { // the advice is about to be followed
			warning, _, _ = strings.Cut(warning, othersRemain)
		}
		WarnOf(e, []string{strings.TrimSuffix(warning, "; ")})
	}
	warn(first)
	also := []any{}
	var failures []error
	for ; len(queue) > 0; queue = queue[1:] {
		parent, serial := queue[0].GetIssuer(), queue[0].GetSerial()
		if tried[[2]string{parent, serial}] {
			continue
		}
		tried[[2]string{parent, serial}] = true
		next := &vaultpb.RevokeIssuedRequest{Name: parent, Serial: serial, Cause: req.GetCause(), Reason: req.GetReason()}
		reply, err := c.RevokeIssued(ctx, next)
		if err != nil {
			e.Say("warning: the revocation of certificate %s of %s failed: %s", serial, parent, cli.OneLine(err.Error()))
			if failures = append(failures, err); ctx.Err() != nil {
				break
			}
			continue
		}
		e.Say("also revoked certificate %s of %s", serial, parent)
		warn(reply)
		also = append(also, cli.Message(reply.GetIssued().ProtoReflect()))
		queue = append(queue, reply.GetAuthority().GetOthers()...)
	}
	printed := issuedObject(first)
	if e.Structured() {
		printed = printed.With("also_revoked", also)
	}
	if err := e.Print(printed); err != nil {
		return err
	}
	if len(failures) > 0 {
		return kind.New(kind.Of(failures[0]), fmt.Sprintf("not all of the CA's certificates are revoked (%d failed); repeat the "+
			"command, or ask someone who may revoke at that parent", len(failures)), nil)
	}
	if err := checkAllRevoked(ctx, c, first.GetAuthority().GetName()); err != nil {
		return err
	}
	e.Say("the CA has no valid certificate left at the parents that you may read")
	return nil
}

// checkAllRevoked finds a version whose parent is external, or hidden from the caller. Every revoked version has a warning.
func checkAllRevoked(ctx context.Context, c *client.Client, name string) error {
	if name == "" {
		return nil
	}
	reply, err := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: name})
	if err != nil {
		return err
	}
	for _, had := range reply.GetIssuer().GetCertificates() {
		if had.GetWarning() == "" && had.GetNotAfter().AsTime().After(time.Now()) {
			return kind.New(kind.Conflict, fmt.Sprintf("version %d of %s still has a certificate from a parent that is external, or that "+
				"you may not read; have it revoked there", had.GetVersion(), name),
				map[string]string{kind.MetaTry: suggest.Command("conclave ca show %s", name)})
		}
	}
	return nil
}
