package credentials

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

func tokenCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "token", Short: "Manage API tokens, for programs that cannot use a certificate"}
	c.AddCommand(tokenCreate(e), tokenList(e), tokenRenew(e), tokenRevoke(e))
	return c
}

func tokenCreate(e *cli.Env) *cobra.Command {
	req := &vaultpb.CreateTokenRequest{}
	var out, bindTo string
	c := &cobra.Command{
		Use: "create", Short: "Create a token; its secret is generated locally, and the cluster stores only a hash", Args: cobra.NoArgs,
		Example: "  conclave token create --name shop --ttl 7d --max-ttl 1y --from 10.1.0.0/16 --out shop.token",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) (err error) {
			if err := listflag.NotEmpty(cmd.Flags(), "from"); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			if cmd.Flags().Changed("bind-to") {
				if req.ClientKeySha256, err = clientKeyHash(bindTo); err != nil {
					return err
				}
			}
			if out != cli.StandardStream {
				if err := cli.NotWritten(out, wholefile.Vacant(out)); err != nil {
					return err
				}
			}
			req.RequestId = e.Flags.RequestID
			name, err := cli.HolderName(cmd.Context(), c, req.GetRole(), req.GetName())
			if err != nil {
				return err
			}
			req.Name, req.Networks = name, policy.NormalNetworks(req.GetNetworks())
			token, reply, err := c.NewToken(cmd.Context(), req)
			if err != nil {
				return notRepeatable(err, "token")
			}
			if out == cli.StandardStream {
				e.Say("token %s expires on %s", reply.GetToken().GetId(), plain.Stamp(reply.GetToken().GetExpiresAt().AsTime()))
				return e.WriteOutput(out, []byte(token+"\n"))
			}
			if err := cli.CreateFile(cmd.Context(), out, []byte(token+"\n"), 0o600); err != nil {
				return fmt.Errorf("token %s was created, but its secret is lost, so nobody can use it: %w", reply.GetToken().GetId(), err)
			}
			return e.Print(tokenObject(reply).With("file", out))
		}),
	}
	c.Flags().StringVar(&req.Name, "name", "", "name of the holder, as used in a key's \"users\" label")
	c.Flags().StringVar(&req.Role, "role", "user", "user, auditor or administrator")
	c.Flags().StringVar(&out, "out", "", "new `file` for the token; - is stdout")
	c.Flags().Var(cli.Period{Into: &req.Ttl}, "ttl", "lifetime after creation or renewal (if omitted, 30d, or 1h for an administrator)")
	c.Flags().Var(cli.Period{Into: &req.MaxTtl}, "max-ttl",
		"maximum lifetime including renewals (at most 398d, or 24h for an administrator); if omitted, the token is not renewable")
	listflag.Var(c.Flags(), &req.Networks, "from", "accept it only from this `network`, such as 10.1.0.0/16; may be repeated")
	listflag.LinesVar(c.Flags(), &req.Keys, "only-key",
		"restrict the token to the key with this `name`, among those that its holder may use; may be repeated")
	c.Flags().StringVar(&bindTo, "bind-to", "",
		"accept the token only from a client that has the private key for the PEM certificate or public key in this `file`")
	c.Flags().BoolVar(&req.Returning, "returning", false,
		"reissue to the same holder, whose tokens and certificates have all expired or been revoked")
	cli.Required(c, "name", "out")
	cli.Complete(c, "role", roles...)
	return c
}

// clientKeyHash is the SHA-256 of the public key in a file.
func clientKeyHash(path string) ([]byte, error) {
	file, err := textfile.Read(path, textfile.MaxPEM)
	if err != nil {
		return nil, cli.BadArgument("--bind-to: "+err.Error(), "")
	}
	defer clear(file)
	text := textfile.CleanPEM(file)
	defer clear(text)
	var key []byte
	if all, err := textfile.Certificates(text); err == nil { // a private key may stand beside them
		if err := textfile.OneWithChain(all); err != nil {
			return nil, cli.BadArgument(path+": "+err.Error(), "")
		}
		key = all[0].RawSubjectPublicKeyInfo
	} else if key, err = cli.PublicKeyOf(file); err != nil {
		return nil, cli.BadArgument(path+" holds neither a PEM certificate nor a PEM public key, or more than one: "+err.Error(), "")
	}
	public, err := x509.ParsePKIXPublicKey(key)
	if err == nil {
		key, err = x509.MarshalPKIXPublicKey(public) // as nodes do: see pki.Fingerprint
	}
	if err != nil {
		return nil, cli.BadArgument(path+
			" holds a public key that TLS clients cannot use here; RSA, NIST curves and Ed25519 are supported", "")
	}
	sum := sha256.Sum256(key)
	return sum[:], nil
}

func tokenObject(r *vaultpb.TokenReply) cli.Object {
	return cli.Message(r.GetToken().ProtoReflect()).With("index", r.GetIndex())
}

var tokenTable = cli.Layout{
	Brief: []cli.Column{cli.At("name"), cli.At("role"), {Title: "ENDS", Value: cli.EndOf("expires_at")}, cli.At("id")},
	Wide: slices.Concat(cli.ColumnsOf("id", "role", "name", "created_at", "expires_at", "renewable_until", "ttl", "networks", "keys", "revoked", "reason"),
		[]cli.Column{{Title: "ISSUED BY", Value: cli.Who("issued_by")}}, cli.ColumnsOf("issued_with", "client_key_sha256")),
}

func tokenList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	c := &cobra.Command{
		Use: "list", Short: "List the tokens", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return cli.PrintList(cmd, e, &pages, c.ListTokens, &vaultpb.ListTokensRequest{}, tokenTable)
		}),
	}
	pages.Flags(c)
	return c
}

// tokenID takes an id, or a whole token that somebody found. Anything else is not sent or shown, since it may be a secret.
func tokenID(arg string) (string, error) {
	if id, _, err := warrant.ParseToken(arg); err == nil {
		return id, nil
	}
	if !warrant.IsTokenID(arg) {
		return "", cli.BadArgument("a token's id has 32 hex digits; in the token it follows cvt_", "conclave token list")
	}
	return arg, nil
}

func tokenRenew(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "renew [ID]", Short: "Extend a token by its TTL; without an ID, renew your own", Args: cobra.MaximumNArgs(1),
		Long: `Extend a token by its TTL, up to its --max-ttl. The secret does not change. A renewal during the first quarter of the TTL
has no effect. An administrator can also renew a token that has expired, for example after a long outage.`,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			req := &vaultpb.RenewTokenRequest{RequestId: e.Flags.RequestID}
			if len(args) == 1 {
				if req.Id, err = tokenID(args[0]); err != nil {
					return err
				}
			}
			reply, err := c.RenewToken(cmd.Context(), req)
			if err != nil {
				return err
			}
			warnOfLastTerm(e, reply.GetToken())
			return e.Print(tokenObject(reply))
		}),
	}
}

func warnOfLastTerm(e *cli.Env, t *vaultpb.Token) {
	if end := t.GetExpiresAt().AsTime(); end.Equal(t.GetRenewableUntil().AsTime()) {
		e.Say("warning: the token cannot be renewed beyond %s; an administrator must create a new one: conclave token create",
			plain.Stamp(end))
	}
}

func tokenRevoke(e *cli.Env) *cobra.Command {
	req := &vaultpb.RevokeTokenRequest{}
	c := &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token permanently on every node", Args: cobra.ExactArgs(1),
		Long: "When the command returns, no node accepts the token any more. To revoke all tokens and certificates of an identity: " +
			"conclave client-cert revoke --role ROLE --name NAME",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			if req.Id, err = tokenID(args[0]); err != nil {
				return err
			}
			if err := e.Confirm(cmd.Context(), "Token "+req.GetId()+" will be revoked permanently."); err != nil {
				return err
			}
			req.RequestId = e.Flags.RequestID
			reply, err := c.RevokeToken(cmd.Context(), req)
			if kind.Of(err) == kind.Unauthenticated {
				return kind.New(kind.Unauthenticated, err.Error(), map[string]string{kind.MetaTry: "ask an administrator to check whether it is " +
					"revoked: conclave token list"})
			} else if err != nil {
				return err
			}
			if at := reply.GetToken().GetRevokedIndex(); at != 0 && at != reply.GetIndex() {
				e.Say("warning: NOTHING REACHED: the token was revoked already")
			} else {
				e.Say("reached 1 token")
			}
			if t := reply.GetToken(); t.GetRole() == string(fsm.RoleAdministrator) {
				e.Say("warning: changes made with the token stay in force, such as new users of keys: %s",
					suggest.Command("conclave log list --actor administrator/%s --since %s", t.GetName(), plain.Stamp(t.GetCreatedAt().AsTime())))
			}
			return e.Print(tokenObject(reply))
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	e.AsksFirst(c)
	return c
}
