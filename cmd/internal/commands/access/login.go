package access

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
)

type loginFlags struct {
	jwt, out        string
	browser, factor bool
	port            int
}

func loginCommand(e *cli.Env) *cobra.Command {
	var f loginFlags
	c := &cobra.Command{
		Use: "login [PROVIDER]", Short: "Log in with your company's OpenID Connect provider", Args: cobra.MaximumNArgs(1),
		Long: `Log in and store the session in a file that only you can read, under $XDG_STATE_HOME (~/.local/state on Linux). Commands use
the session when they are given neither a certificate nor a token.

A program that already has a JWT, such as a Kubernetes pod, passes it with --jwt-file.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.login(cmd.Context(), e, strings.Join(args, ""))
		},
	}
	c.Flags().StringVar(&f.jwt, "jwt-file", "", "`file` with a JWT from the provider; - for stdin")
	c.Flags().StringVar(&f.out, "file", "", "keep the session in this `file`, for CONCLAVE_TOKEN_FILE")
	c.Flags().BoolVar(&f.browser, "browser", false, "use a browser on this machine ($BROWSER) instead of a device code")
	c.Flags().IntVar(&f.port, "port", 0, "port on 127.0.0.1 for the browser redirect, if the provider requires a fixed one")
	c.Flags().BoolVar(&f.factor, "factor", false,
		"authenticate with the provider again, so that its second factor is valid for the next five minutes")
	c.MarkFlagsMutuallyExclusive("jwt-file", "browser")
	c.MarkFlagsMutuallyExclusive("jwt-file", "factor")
	return c
}

func (f loginFlags) login(ctx context.Context, e *cli.Env, provider string) error {
	cfg, err := e.ConfigOf("", "")
	if err != nil {
		return err
	}
	file := cmp.Or(f.out, cli.SessionFile(e, cfg.CACert))
	if file == "" {
		return cli.BadArgument("neither "+cli.StateVariable()+" nor XDG_STATE_HOME is set, so the session cannot be stored", "--file FILE")
	}
	old, err := textfile.Read(file, cli.MaxPEM)
	if errors.Is(err, textfile.ErrTooLarge) || len(old) > 0 && !warrant.LooksLikeToken(string(textfile.Unmarked(old))) {
		return cli.BadArgument(file+" is not a session file and is not overwritten", "another --file")
	}
	c, err := client.New(cfg)
	if err != nil {
		return cli.BadArgument(err.Error(), "")
	}
	defer c.Close()
	secret, hash := warrant.NewSecret()
	issued, err := f.tokens(ctx, e, c, provider, hash)
	if err != nil {
		return err
	}
	reply, err := c.Login(ctx, &vaultpb.LoginRequest{Provider: provider, Jwt: issued.JWT, AccessToken: issued.Access, SecretSha256: hash[:]})
	if err != nil {
		return err
	}
	token := warrant.FormatToken(reply.GetSession().GetId(), secret, false)
	if err := wholefile.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	if err := wholefile.Write(file, func(w io.Writer) error { _, err := io.WriteString(w, token+"\n"); return err }); err != nil {
		return cli.NotWritten(file, err)
	}
	if _, _, cert, _ := e.Credentials(); f.out == "" && (cert != "" || e.HasToken()) {
		e.Say("warning: your context or environment names a certificate or a token, and commands use that instead of the session")
	}
	for _, warning := range reply.GetWarnings() {
		e.Say("warning: %s", warning)
	}
	if s := reply.GetSession(); f.factor && !s.GetFactorUntil().AsTime().After(s.GetCreatedAt().AsTime()) {
		return f.noFactor()
	}
	session := cli.Message(reply.GetSession().ProtoReflect())
	return e.Print(cli.Object{
		{Name: "who", Value: session.Get("name")}, {Name: "groups", Value: session.Get("groups")}, {Name: "until", Value: session.Get("not_after")}, {Name: "factor_until", Value: session.Get("factor_until")}, {Name: "id", Value: session.Get("id")}, {Name: "file", Value: file},
	})
}

// noFactor is the error of --factor when the provider has not asked for one. Keycloak, for one, ignores max_age in the device flow.
func (f loginFlags) noFactor() error {
	try := "conclave login --factor --browser, because some providers do not ask again in the device flow"
	if f.browser {
		try = "conclave factor verify, or ask an administrator to check the provider's --factor-amr and --factor-acr"
	}
	return kind.New(kind.Denied, "you are logged in, but the provider's token reports no second factor in the last five minutes",
		map[string]string{kind.MetaTry: try})
}

// tokens are the provider's word for who logs in.
func (f loginFlags) tokens(ctx context.Context, e *cli.Env, c *client.Client, provider string, secret [32]byte) (oidc.Tokens, error) {
	if f.jwt != "" {
		jwt, err := e.ReadInput(f.jwt, 32<<10, "")
		return oidc.Tokens{JWT: strings.TrimSpace(string(textfile.Unmarked(jwt)))}, err
	}
	p, err := c.GetProvider(ctx, &vaultpb.GetProviderRequest{Name: provider})
	if err != nil {
		return oidc.Tokens{}, err
	}
	flow := loginFlow{
		Issuer: p.GetIssuer(), ClientID: p.GetClientId(), Scopes: p.GetScopes(), Nonce: oidc.Nonce(secret),
		Fresh: f.factor, ACR: p.GetFactorAcr(), Port: f.port, Say: e.Say,
	}
	if flow.Client, err = oidc.HTTPClient(p.GetCertificates()); err != nil {
		return oidc.Tokens{}, err
	}
	if p.GetRelay() {
		flow.Client = oidc.ThroughCluster(flow.Client, func(ctx context.Context, form string) (oidc.Answer, error) {
			reply, err := c.RelayLogin(ctx, &vaultpb.RelayLoginRequest{Provider: p.GetName(), Form: form})
			return oidc.Answer{JSON: reply.GetAnswer(), Refused: reply.GetRefused()}, err
		})
	}
	flow.Redirect, flow.Browser = p.GetRedirectUri(), f.browser
	flow.Browse = func(address string) { browse(e.Getenv("BROWSER"), address) }
	issued, err := flow.Token(ctx)
	if !p.GetUserinfo() { // the cluster has no use for it
		issued.Access = ""
	}
	if errors.Is(err, errAway) {
		err = kind.New(kind.Unavailable, err.Error(), map[string]string{kind.MetaTry: "again later, or with a certificate"})
	}
	return issued, err
}

// browse starts a browser if it can. The person has been told the address anyway.
func browse(program, address string) {
	if !strings.HasPrefix(address, "https://") {
		return
	}
	if program == "" {
		_ = system.Browse(address)
	} else if browser := exec.Command(program, address); browser.Start() == nil {
		go func() { _ = browser.Wait() }()
	}
}

func logoutCommand(e *cli.Env) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "logout", Short: "End your session on every node, and remove its file", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := e.ConfigOf("", "")
			if err != nil {
				return err
			}
			if file == "" && e.HasToken() {
				return cli.BadArgument("your context or environment names a token, which may not be a login session",
					"conclave logout --file FILE, or conclave token revoke ID")
			}
			if err := e.MaySendToken(file); file != "" && err != nil {
				return err
			}
			file = cmp.Or(file, cli.SessionFile(e, cfg.CACert))
			if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
				e.Say("you are not logged in")
				return nil
			}
			if err := cfg.LoadToken(file); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			c, err := client.New(cfg)
			if err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			defer c.Close()
			id, _ := warrant.TokenKey(cfg.APIToken)
			if _, err := c.RevokeToken(cmd.Context(), &vaultpb.RevokeTokenRequest{Id: id, Reason: "logout"}); err != nil && kind.Of(err) != kind.Unauthenticated {
				return err // the file stays, to try again with
			}
			e.Say("logged out")
			return os.Remove(file)
		},
	}
	c.Flags().StringVar(&file, "file", "", "the session file that you passed to login")
	return c
}

func providerCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "provider", Short: "Manage the OpenID Connect providers and other JWT issuers used for login"}
	remove, deny := PkiDistrust(e), PkiDeny(e) // a provider is a foreign authority
	remove.Use, remove.Short = "remove NAME", "Remove a provider and revoke its sessions; its users' grants remain, listed as orphaned"
	remove.Long = remove.Short + ". Because grants and labels may still refer to its users, reusing the name requires --returning."
	deny.Use, deny.Short = "deny NAME --identity IDENTITY", "Revoke a user's sessions and refuse their logins"
	deny.Flags().Lookup("serial").Hidden = true
	deny.Long = "Revoke a user's sessions and refuse their logins. The name matches both the user who has it in this cluster and any " +
		"user who had it at the provider when they last logged in. The command reports whose sessions it revoked."
	c.AddCommand(providerAdd(e), remove, deny, &cobra.Command{
		Use: "list", Short: "List the providers and their denied users", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.ListTrusted(cmd.Context(), &vaultpb.ListTrustedRequest{})
			if err != nil {
				return err
			}
			reply.Items = slices.DeleteFunc(reply.Items, func(a *vaultpb.ForeignAuthority) bool { return a.GetProvider() == nil })
			WarnOfRules(e, reply.GetItems(), "conclave provider add")
			of := func(name string) cli.Column {
				return cli.Column{Title: strings.ToUpper(name), Value: func(o cli.Object) any { p, _ := o.Get("provider").(cli.Object); return p.Get(name) }}
			}
			brief := []cli.Column{cli.At("name"), of("issuer"), of("audience"), deniedColumn}
			return e.ShowItems(cli.Message(reply.ProtoReflect()), cli.Layout{Brief: brief, Wide: append(slices.Clone(brief), of("identity_claim"), of("groups_claim"), of("require"), cli.At("max_life"), cli.At("since"))})
		}),
	})
	return c
}

func returningFlag(c *cobra.Command, req *vaultpb.TrustAuthorityRequest) {
	c.Flags().BoolVar(&req.Returning, "returning", false,
		"confirm that the same issuer had this name before; grants and labels that still name its users apply again")
}

func factorCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "factor", Short: "Manage your second factor, a TOTP authenticator"}
	c.AddCommand(factorVerify(e), factorReset(e), &cobra.Command{
		Use: "enrol", Aliases: []string{"enroll"},
		Short: "Get the secret for your authenticator; it takes effect when you verify the first code", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.EnrolFactor(cmd.Context(), &vaultpb.EnrolFactorRequest{})
			if err != nil {
				return err
			}
			uri, err := url.Parse(reply.GetUri())
			if err != nil {
				return errors.New("the node's response is not an otpauth URI")
			}
			e.Say("Add the secret to your authenticator; it is shown only once. Then run: conclave factor verify")
			return e.Print(cli.Object{{Name: "secret", Value: uri.Query().Get("secret")}, {Name: "uri", Value: reply.GetUri()}})
		}),
	})
	return c
}

func factorVerify(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "verify", Short: "Enter a code on the terminal or stdin; every node then accepts your factor for five minutes", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) (err error) {
			var code []byte
			if e.Person() {
				code, err = e.Prompt(cmd.Context(), "Code: ")
			} else {
				code, err = e.ReadInput(cli.StandardStream, 64, "")
			}
			if err != nil {
				return err
			}
			return e.Show(c.VerifyFactor(cmd.Context(), &vaultpb.VerifyFactorRequest{Code: strings.Join(strings.Fields(string(code)), "")}))
		}),
	}
}

func factorReset(e *cli.Env) *cobra.Command {
	req := &vaultpb.ResetFactorRequest{}
	c := &cobra.Command{
		Use:   "reset [WHO] --reason TEXT",
		Short: "Remove your own or someone else's lost authenticator; needs approval", Args: cobra.MaximumNArgs(1),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Who, req.RequestId = strings.Join(args, ""), e.Flags.RequestID
			return e.Show(c.ResetFactor(cmd.Context(), req))
		}),
	}
	cli.WhyFlag(c, &req.Reason, true)
	return c
}
