package access

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
)

// providerFlags are the flags of provider add that are not fields of the request.
type providerFlags struct {
	preset, ca, jwks, secret, token string
	require                         []string
}

func providerAdd(e *cli.Env) *cobra.Command {
	p := &vaultpb.Provider{}
	req := &vaultpb.TrustAuthorityRequest{Authority: &vaultpb.ForeignAuthority{Provider: p}}
	var f providerFlags
	c := &cobra.Command{
		Use: "add NAME --issuer URL --audience CLIENT", Short: "Add or replace a provider whose users can log in", Args: cobra.ExactArgs(1),
		Long: `Let a provider's users log in. They have no permissions until a grant names them, as NAME/IDENTITY or @NAME/GROUP. The node
that you call first fetches the issuer's keys. Replacing a provider revokes its sessions, and keeps none of its settings or secrets.

  conclave provider add corp --issuer https://id.example.com --audience conclave --identity-claim email --groups-claim groups --scope email

--preset chooses the claims and scopes for a known product, and other flags override it. See conclave help providers.

Write a nested claim with a slash: kubernetes.io/namespace.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.fill(e, req.GetAuthority(), cmd.Flags().Changed); err != nil {
				return err
			}
			return e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
				req.Authority.Name, req.RequestId = args[0], e.Flags.RequestID
				reply, err := c.TrustAuthority(cmd.Context(), req)
				if err = e.Show(reply, err); err == nil {
					warnOfThieves(cmd.Context(), e, c, args[0])
					warnOfSkippedKeys(cmd.Context(), e, c, args[0])
				}
				return err
			})(cmd, args)
		},
	}
	s := c.Flags()
	s.StringVar(&f.preset, "preset", "", "settings for a `product`: "+strings.Join(presetNames(), ", "))
	s.StringVar(&p.Issuer, "issuer", "", "the issuer's https `URL`, as it appears in the iss claim; required unless the preset has one")
	s.StringVar(&p.Audience, "audience", "",
		"audience that tokens must have; for interactive logins, Conclave's `client` ID at the provider")
	listflag.Var(s, &p.AuthorizedParties, "authorized-party", "another `client` that the azp claim of a token may name; repeatable")
	s.StringVar(&f.secret, "client-secret-file", "", "`file` with the client secret, which only the nodes use; - for stdin")
	s.StringVar(&p.RedirectUri, "redirect-uri", "", "loopback `URI` for browser logins (http://127.0.0.1/callback, on any port, if omitted)")
	s.StringVar(&f.ca, "ca", "", "`file` with the CA certificate of the provider's server (the system's CAs if omitted)")
	s.StringVar(&p.JwksUrl, "jwks-url", "", "fetch the signing keys from this https `URL`, without discovery")
	s.StringVar(&f.jwks, "jwks-file", "", "`file` with fixed signing keys, as a JSON Web Key Set or in PEM; - for stdin")
	s.StringVar(&f.token, "discovery-token-file", "", "`file` with a bearer token for discovery and the signing keys; - for stdin")
	listflag.Var(s, &p.Scopes, "scope", "scope to request in addition to openid; repeatable")
	s.StringVar(&p.SubjectClaim, "subject-claim", "",
		"`claim` whose value is never reassigned to another user (sub if omitted); give the identity claim to bind by name")
	s.StringVar(&p.IdentityClaim, "identity-claim", "", "`claim` that names the user in grants and logs (sub if omitted)")
	s.BoolVar(&p.TrustEmail, "trust-email", false, "accept an email address as the identity from tokens that lack email_verified")
	s.StringVar(&p.GroupsClaim, "groups-claim", "", "`claim` that lists the user's groups")
	s.BoolVar(&p.Userinfo, "userinfo", false, "ask the provider's userinfo endpoint for claims that the ID token lacks")
	listflag.LinesVar(s, &f.require, "require", "`claim=value` that every token must have; repeatable")
	listflag.Var(s, &p.FactorAmr, "factor-amr", "amr values that indicate a second factor (mfa if this flag and --factor-acr are omitted)")
	listflag.Var(s, &p.FactorAcr, "factor-acr", "acr values that indicate a second factor")
	s.Var(cli.Period{Into: &req.Authority.MaxLife}, "max-life", "maximum lifetime of a session, unless it is renewed (8h if omitted)")
	s.Var(cli.Period{Into: &p.RenewableFor}, "renewable-for",
		"how long after its login a session can be renewed, at most 31d (24h with --preset kubernetes, otherwise 0, if omitted)")
	s.StringVar(&req.Reason, "reason", "", "reason to record in the log")
	returningFlag(c, req)
	cli.Required(c, "audience")
	c.MarkFlagsOneRequired("issuer", "preset")
	c.MarkFlagsMutuallyExclusive("jwks-file", "jwks-url")
	c.MarkFlagsMutuallyExclusive("jwks-file", "discovery-token-file")
	_ = c.RegisterFlagCompletionFunc("preset", cobra.FixedCompletions(presetNames(), cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	return c
}

// warnOfSkippedKeys names the keys that the provider publishes and that the nodes cannot use.
func warnOfSkippedKeys(ctx context.Context, e *cli.Env, c *client.Client, provider string) {
	reply, err := c.GetProvider(ctx, &vaultpb.GetProviderRequest{Name: provider, CheckKeys: true})
	if err != nil { // the provider is added all the same
		e.Say("warning: could not check the keys of %s: %v", provider, err)
	}
	for _, skipped := range reply.GetSkippedKeys() {
		e.Say("warning: the provider's %s", skipped)
	}
}

// fill reads the files that the flags name, and applies the preset.
func (f providerFlags) fill(e *cli.Env, a *vaultpb.ForeignAuthority, given func(flag string) bool) (err error) {
	p := a.GetProvider()
	if p.Require, err = cli.SplitPairs("require", f.require); err != nil {
		return err
	}
	if f.ca != "" {
		all, err := readCertificates(f.ca)
		if err != nil {
			return err
		}
		for _, one := range all {
			a.Certificates = append(a.Certificates, one.Raw)
		}
	}
	if f.jwks != "" {
		file, err := e.ReadInput(f.jwks, cli.MaxPEM, "")
		if err != nil {
			return err
		}
		set, err := oidc.ReadKeySet(file) // here, so that a private key does not leave this machine
		if err != nil {
			return cli.BadArgument(f.jwks+": "+err.Error(), "")
		}
		for _, skipped := range oidc.SkippedInFile(file) {
			e.Say("warning: %s: %s", f.jwks, skipped)
		}
		p.Jwks = string(set)
	}
	if p.ClientSecret, err = readProviderSecret(e, f.secret); err != nil {
		return err
	}
	if p.DiscoveryToken, err = readProviderSecret(e, f.token); err != nil {
		return err
	}
	if given("preset") {
		if err := applyPreset(f.preset, a, given); err != nil {
			return cli.BadArgument(err.Error(), "conclave help providers")
		}
	}
	return nil
}

// ReadProviderSecret reads a secret's file as provider add does.
func ReadProviderSecret(e *cli.Env, path string) (string, error) { return readProviderSecret(e, path) }

// readProviderSecret reads a file with only the secret, or the JSON file that Google offers for a client.
func readProviderSecret(e *cli.Env, path string) (string, error) {
	if path == "" {
		return "", nil
	}
	file, err := e.ReadInput(path, cli.MaxPEM, "")
	if err != nil {
		return "", err
	}
	defer clear(file)
	text := bytes.TrimSpace(textfile.Text(file))
	secret := string(text)
	var google struct {
		Installed, Web struct {
			Secret string `json:"client_secret"`
		}
	}
	if bytes.HasPrefix(text, []byte("{")) && json.Unmarshal(text, &google) == nil {
		secret = cmp.Or(google.Installed.Secret, google.Web.Secret)
	}
	if secret == "" || strings.ContainsFunc(secret, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", cli.BadArgument(path+" does not contain a secret", "a file with only the secret, on one line")
	}
	return secret, nil
}
