package ca

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/internal/krl"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func caSSH(e *cli.Env) *cobra.Command {
	req := &vaultpb.IssueSSHRequest{}
	var file, out string
	c := ofIssuer(e, "ssh NAME", "Get an SSH certificate for a user's or a host's public key", func(cmd *cobra.Command, c *client.Client, args []string) error {
		text, err := e.ReadInput(file, cli.MaxPEM, "give one public key")
		if err != nil {
			return err
		}
		if text, err = textfile.OpenSSHLine(text); err != nil {
			return cli.BadArgument(file+": "+err.Error(), "")
		}
		if !sshPublicKey.Match(text) { // so no private key is sent, in whatever format
			problem := file + " holds no OpenSSH public key"
			if format := textfile.Format(text); format != "" {
				problem += ", but " + format
			}
			return cli.BadArgument(problem, "the file whose name ends in .pub   (to convert a PEM public key: ssh-keygen -i -m PKCS8 -f FILE)")
		}
		if out == "" && file != cli.StandardStream {
			out = strings.TrimSuffix(file, ".pub") + "-cert.pub"
		}
		out = cmp.Or(out, cli.StandardStream)
		if err := canWrite(out); err != nil {
			return err
		}
		req.RequestId, req.Name, req.PublicKey = e.Flags.RequestID, args[0], string(text)
		reply, err := c.IssueSSH(cmd.Context(), req)
		if err != nil {
			return err
		}
		return handOut(e, reply, out, reply.GetCertificate())
	})
	c.Long = "Get an SSH certificate for a public key. The template determines whether it is a user or host certificate, and what it " +
		"permits. See conclave help ssh-certificates."
	c.Example = "  conclave ca ssh ssh/users --template staff --public-key ~/.ssh/id_ed25519.pub"
	templateFlags(e, c, &req.Template, &req.Life)
	c.Flags().StringVar(&file, "public-key", "", "`file` with the public key, in OpenSSH or RFC 4716 format; - is stdin")
	listflag.Var(c.Flags(), &req.Principals, "principal",
		"account or host `names` (default: all that the template allows you by exact name)")
	c.Flags().StringVar(&out, "out", "", "output `file` for the certificate (default: KEY-cert.pub, where ssh looks for it)")
	cli.Required(c, "public-key")
	return c
}

var (
	sshUsages    = []string{"permit-pty", "permit-port-forwarding", "permit-agent-forwarding", "permit-X11-forwarding", "permit-user-rc", "no-touch-required"}
	sshPublicKey = lazyregexp.New(`^\s*(ssh|ecdsa|sk)-\S+[ \t]+AAAA[^\n]*\s*$`)
	hostPatterns = lazyregexp.New(`^[][A-Za-z0-9.:*?!,_-]*$`)
)

// sshTrust is a folder with what a machine believes of one authority.
type sshTrust struct{ issuer, dir, hosts string }

func caSSHTrust(e *cli.Env) *cobra.Command {
	var t sshTrust
	var every *durationpb.Duration
	c := ofIssuer(e, "ssh-trust NAME", "Write and update the files that make sshd and ssh trust a CA", func(
		cmd *cobra.Command, c *client.Client, args []string,
	) error {
		if !hostPatterns.MatchString(t.hosts) {
			return cli.BadArgument(fmt.Sprintf("--hosts %q is not a list of known_hosts patterns", t.hosts), "--hosts '*.example.com,10.*'")
		}
		if every != nil && every.AsDuration() < time.Second {
			return cli.BadArgument("--every must be at least a second", "--every 30s")
		}
		if t.issuer = args[0]; every != nil {
			t.keep(cmd.Context(), e, c, every.AsDuration())
			return nil
		}
		changed, err := t.refresh(cmd.Context(), e, c)
		if err != nil {
			return err
		}
		return e.Print(cli.Object{}.With("dir", t.dir).With("changed", len(changed) > 0))
	})
	c.Long = "Write revoked.krl and ca.pub to a directory, for sshd's RevokedKeys and TrustedUserCAKeys settings. With --hosts, also " +
		"write known_hosts for ssh. Each file is replaced atomically, and is left unchanged if the cluster does not respond.\n\n" +
		"The command needs CONCLAVE_ADDR, and CONCLAVE_CACERT to verify the nodes. A credential is optional for a published CA, but it " +
		"prevents a flood of unauthenticated requests from delaying updates."
	c.Example = "  conclave ca ssh-trust ssh/users --dir /etc/ssh/users --every 30s\n  conclave ca ssh-trust ssh/hosts --dir /etc/ssh/hosts --hosts '*.example.com'"
	c.Flags().StringVar(&t.dir, "dir", "", "output `folder`; use a separate one for each CA")
	c.Flags().StringVar(&t.hosts, "hosts", "", "comma-separated `patterns` of the hosts for which ssh trusts the CA")
	c.Flags().Var(cli.Period{Into: &every}, "every", "keep running, and refresh the files at this interval, for example 30s")
	cli.Required(c, "dir")
	return c
}

// keep outlasts every failure: a machine may start before the cluster does.
func (t sshTrust) keep(ctx context.Context, e *cli.Env, c *client.Client, pause time.Duration) {
	cli.Every(ctx, pause, func() {
		changed, err := t.refresh(ctx, e, c)
		if len(changed) > 0 {
			e.Say("%s has new files: %s", t.dir, strings.Join(changed, ", "))
		}
		if err != nil && ctx.Err() == nil {
			e.Say("warning: %s may lack revocations: %v; trying again in %s", t.dir, err, pause)
		}
	})
}

// refresh replaces the files that have changed. The revocations come first, so no key is trusted without them.
func (t sshTrust) refresh(ctx context.Context, e *cli.Env, c *client.Client) (changed []string, err error) {
	files := []string{"revoked.krl", "ca.pub"}
	if t.hosts != "" {
		files = append(files, "known_hosts")
	}
	for _, name := range files {
		body, err := fetchPublished(ctx, c, t.issuer, "-/"+name)
		if err != nil {
			return changed, err
		}
		switch name {
		case "revoked.krl":
			if !bytes.HasPrefix(body, []byte(krl.Magic)) {
				return changed, errors.New("the node's response is not a revocation list, and was not written")
			}
		case "known_hosts":
			body = bytes.ReplaceAll(body, []byte("@cert-authority * "), []byte("@cert-authority "+t.hosts+" "))
		}
		path := filepath.Join(t.dir, name)
		if err := wholefile.MkdirAll(t.dir, 0o755); err != nil {
			return changed, cli.NotWritten(path, err)
		}
		replaced, err := e.Republish(path, body)
		if err != nil {
			return changed, err
		}
		if replaced {
			changed = append(changed, name)
		}
	}
	return changed, nil
}

func caToken(e *cli.Env) *cobra.Command {
	req := &vaultpb.IssueJWTRequest{}
	var out string
	c := ofIssuer(e, "token NAME", "Get a signed token (JWT) for another service", func(cmd *cobra.Command, c *client.Client, args []string) error {
		if err := canWrite(out); err != nil {
			return err
		}
		req.Name = args[0]
		reply, err := c.IssueJWT(cmd.Context(), req)
		switch {
		case err != nil:
			return err
		case out == cli.StandardStream && e.Structured():
			return e.Print(reply)
		case out == cli.StandardStream:
			return e.WriteOutput(out, []byte(reply.GetToken()+"\n"))
		}
		if err := e.WriteOutput(out, []byte(reply.GetToken())); err != nil { // no newline: programs send the file as it is
			return err
		}
		reply.Token = ""
		return e.Print(cli.Message(reply.ProtoReflect()).With("file", out))
	})
	c.Long = "Get a signed token (JWT) for another service. All claims except the subject and the audience come from the template. See " +
		"conclave help jwt. To manage the API tokens of the cluster's own clients, use conclave token."
	c.Example = "  conclave ca token id/services --template api --out api.jwt"
	templateFlags(e, c, &req.Template, &req.Life)
	c.Flags().StringVar(&req.Subject, "subject", "", "subject of the token; optional if the template allows you only one")
	listflag.LinesVar(c.Flags(), &req.Audiences, "audience", "audience of the token, repeatable; optional if the template allows only one")
	c.Flags().StringVar(&out, "out", cli.StandardStream, "output `file` for the token, readable only by you")
	return c
}
