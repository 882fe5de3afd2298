package credentials

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

func awsCommand(e *cli.Env) *cobra.Command {
	credential := &cobra.Command{Use: "credential", Short: "Create, list and revoke AWS credentials"}
	credential.AddCommand(awsCreate(e), awsList(e), awsRevoke(e))
	c := &cobra.Command{Use: "aws", Short: "Manage access through the AWS KMS API and AWS external key stores"}
	c.AddCommand(credential)
	return c
}

// defaultAWSTTL is long because replacing the credential of an external key store is manual work at Amazon.
const defaultAWSTTL = 365 * 24 * time.Hour

// Formats of the file that awsCreate writes.
const credentialsFormat, xksFormat = "credentials", "xks"

var profileName = lazyregexp.New(`^[\w.@+-]{1,64}$`)

// awsFile says where and how a new credential is written.
type awsFile struct{ path, format, profile string }

func (f awsFile) check() error {
	switch {
	case f.format != credentialsFormat && f.format != xksFormat:
		return cli.BadArgument(fmt.Sprintf("--format %.40q: use %s or %s", f.format, credentialsFormat, xksFormat), "")
	case !profileName.MatchString(f.profile):
		return cli.BadArgument(fmt.Sprintf("--profile %.40q: use up to 64 letters, digits and the characters _.@+-", f.profile), "")
	case f.path == cli.StandardStream:
		return nil
	}
	return cli.NotWritten(f.path, wholefile.Vacant(f.path))
}

func (f awsFile) content(id, secret string) []byte {
	if f.format == credentialsFormat {
		return fmt.Appendf(nil, "[%s]\naws_access_key_id = %s\naws_secret_access_key = %s\n", f.profile, id, secret)
	}
	type credential struct {
		ID     string `json:"AccessKeyId"`
		Secret string `json:"RawSecretAccessKey"`
	}
	text, _ := json.MarshalIndent(struct { // texts always encode
		Credential credential `json:"XksProxyAuthenticationCredential"`
		Path       string     `json:"XksProxyUriPath"`
	}{credential{id, secret}, aws.XKSPath}, "", "  ")
	return append(text, '\n')
}

func awsCreate(e *cli.Env) *cobra.Command {
	req := &vaultpb.CreateTokenRequest{Role: string(fsm.RoleUser)}
	var file awsFile
	c := &cobra.Command{
		Use: "create", Short: "Create an AWS credential for a user, and write it to a file", Args: cobra.NoArgs,
		Long: `Create an access key id and a secret access key, with which a user signs requests to the AWS KMS API and to the external key
store proxy API. The cluster stores the secret encrypted, and never shows it again. A user can have several credentials: to
rotate one, create the next, put it into use, and revoke the first.`,
		Example: "  conclave aws credential create --name shop --out shop.credentials",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) (err error) {
			if err := listflag.NotEmpty(cmd.Flags(), "from"); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			if err := file.check(); err != nil {
				return err
			}
			if req.Name, err = cli.HolderName(cmd.Context(), c, req.GetRole(), req.GetName()); err != nil {
				return err
			}
			if req.Ttl == nil {
				req.Ttl = durationpb.New(defaultAWSTTL)
			}
			req.RequestId, req.Networks = e.Flags.RequestID, policy.NormalNetworks(req.GetNetworks())
			secret, reply, err := c.NewAWSCredential(cmd.Context(), req)
			if err != nil {
				return notRepeatable(err, "aws credential")
			}
			id := reply.GetToken().GetAccessKeyId()
			if file.path == cli.StandardStream {
				e.Say("credential %s expires on %s", id, plain.Stamp(reply.GetToken().GetExpiresAt().AsTime()))
				return e.WriteOutput(file.path, file.content(id, secret))
			}
			if err := cli.CreateFile(cmd.Context(), file.path, file.content(id, secret), 0o600); err != nil {
				return fmt.Errorf("credential %s was created, but its secret is lost, so nobody can use it: %w", id, err)
			}
			return e.Print(tokenObject(reply).With("file", file.path))
		}),
	}
	c.Flags().StringVar(&req.Name, "name", "", "name of the holder, as used in a key's \"users\" label")
	c.Flags().StringVar(&file.path, "out", "", "new `file` for the credential; - is stdout")
	c.Flags().StringVar(&file.format, "format", credentialsFormat,
		"credentials for an AWS credentials file, or xks for the proxy configuration file that the AWS KMS console takes")
	c.Flags().StringVar(&file.profile, "profile", "default", "`name` of the profile in a credentials file")
	c.Flags().Var(cli.Period{Into: &req.Ttl}, "ttl", "lifetime, at most 398d (if omitted, 365d)")
	listflag.Var(c.Flags(), &req.Networks, "from", "accept it only from this `network`, such as 10.1.0.0/16; may be repeated")
	listflag.LinesVar(c.Flags(), &req.Keys, "only-key",
		"restrict the credential to the key with this `name`, among those that its holder may use; may be repeated")
	c.Flags().BoolVar(&req.Returning, "returning", false,
		"reissue to the same holder, whose credentials, tokens and certificates have all expired or been revoked")
	cli.Required(c, "name", "out")
	cli.Complete(c, "format", credentialsFormat, xksFormat)
	return c
}

var awsTable = cli.Layout{
	Brief: []cli.Column{cli.At("name"), cli.At("access_key_id"), {Title: "ENDS", Value: cli.EndOf("expires_at")}},
	Wide: slices.Concat(cli.ColumnsOf("access_key_id", "id", "name", "created_at", "expires_at", "networks", "keys", "revoked", "reason"),
		[]cli.Column{{Title: "ISSUED BY", Value: cli.Who("issued_by")}}),
}

type tokenLister = func(context.Context, *vaultpb.ListTokensRequest, ...grpc.CallOption) (*vaultpb.ListTokensReply, error)

// awsCredentials is ListTokens without the other tokens.
func awsCredentials(c *client.Client) tokenLister {
	return func(ctx context.Context, q *vaultpb.ListTokensRequest, options ...grpc.CallOption) (*vaultpb.ListTokensReply, error) {
		page, err := c.ListTokens(ctx, q, options...)
		if err == nil {
			page.Items = slices.DeleteFunc(page.GetItems(), func(t *vaultpb.Token) bool { return t.GetAccessKeyId() == "" })
		}
		return page, err
	}
}

func awsList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	c := &cobra.Command{
		Use: "list", Short: "List the AWS credentials", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return cli.PrintList(cmd, e, &pages, awsCredentials(c), &vaultpb.ListTokensRequest{}, awsTable)
		}),
	}
	pages.Flags(c)
	return c
}

func awsRevoke(e *cli.Env) *cobra.Command {
	req := &vaultpb.RevokeTokenRequest{}
	c := &cobra.Command{
		Use: "revoke ACCESS-KEY-ID", Short: "Revoke an AWS credential permanently on every node", Args: cobra.ExactArgs(1),
		Long: "When the command returns, no node accepts the credential any more. If an external key store still uses it, everything " +
			"at Amazon that depends on the store's keys starts to fail.",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			id, ok := warrant.ParseAccessKeyID(args[0])
			if warrant.IsTokenID(args[0]) { // as the logs have it
				id, ok = args[0], true
			}
			if !ok { // it is not shown, since it may be a secret
				return cli.BadArgument("an access key id has 28 characters, and begins with CV", "conclave aws credential list")
			}
			if err := e.Confirm(cmd.Context(), "Credential "+warrant.AccessKeyID(id)+" will be revoked permanently."); err != nil {
				return err
			}
			req.Id, req.RequestId = id, e.Flags.RequestID
			reply, err := c.RevokeToken(cmd.Context(), req)
			if err != nil {
				return err
			}
			if at := reply.GetToken().GetRevokedIndex(); at != reply.GetIndex() {
				e.Say("warning: NOTHING REACHED: the credential was revoked already")
			}
			return e.Print(tokenObject(reply))
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	e.AsksFirst(c)
	return c
}

func validAWSCredentials(ctx context.Context, c *client.Client) (valid []*vaultpb.Token, _ error) {
	next := func(q *vaultpb.ListTokensRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, awsCredentials(c), &vaultpb.ListTokensRequest{PageSize: cli.MaxPage}, next) {
		if err != nil {
			return nil, err
		}
		for _, t := range page.GetItems() {
			if !t.GetRevoked() && t.GetExpiresAt().AsTime().After(time.Now()) {
				valid = append(valid, t)
			}
		}
	}
	return valid, nil
}

// OfferAWSRevocation follows the removal of a stolen node, which revokes no AWS credential. It lists them, and asks a person at the
// terminal. Neither --yes nor a script revokes them. The removal is done, so a failure here is only a warning.
func OfferAWSRevocation(ctx context.Context, e *cli.Env, c *client.Client, node string) {
	valid, err := validAWSCredentials(ctx, c)
	if err != nil {
		e.Say("warning: AWS credentials are NOT revoked, and listing them failed (%v); check them: conclave aws credential list", err)
	}
	if len(valid) == 0 {
		return
	}
	e.Say("warning: these AWS credentials are NOT revoked, because that can take storage and databases at Amazon offline. " +
		"If the node was unsealed, the attacker may know their secrets:")
	for _, t := range valid {
		e.Say("  %s  %s", t.GetAccessKeyId(), t.GetName())
	}
	if e.Person() && !e.Flags.Yes {
		answer, err := terminal.Ask(ctx, "Type revoke to revoke them now, or press Enter to replace them first: ")
		if err == nil && answer == "revoke" && revokeAll(ctx, e, c, valid, "node "+node+" was stolen, and may have known it") {
			return
		}
	}
	e.Say("replace each one (conclave aws credential create), then run: conclave aws credential revoke ACCESS-KEY-ID")
}

func revokeAll(ctx context.Context, e *cli.Env, c *client.Client, credentials []*vaultpb.Token, reason string) (all bool) {
	all = true
	for _, t := range credentials {
		if _, err := c.RevokeToken(ctx, &vaultpb.RevokeTokenRequest{Id: t.GetId(), Reason: reason}); err != nil {
			all = false
			e.Say("warning: revoking %s: %v", t.GetAccessKeyId(), err)
		} else {
			e.Say("revoked %s", t.GetAccessKeyId())
		}
	}
	return all
}
