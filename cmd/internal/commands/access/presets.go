package access

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// preset has the settings that fit one product's tokens. docs/guides/login.md has a recipe for each.
type preset struct {
	name string
	// issuer is the address of a service that all its customers share. Without one, example shows the form.
	issuer, example string
	// tenants are claims that tell one customer of that issuer from another. One must be required, or all of them could log in.
	tenants []string

	subject, identity, groups string
	scopes                    []string
	redirect                  string
	life                      time.Duration
	renewal                   time.Duration
	job                       bool // its subject is a project, which many differently named jobs share
	secret                    bool // its token endpoint demands a client secret
}

var presets = []preset{
	{
		// sub differs for each application, and email is neither verified nor always there. The portal refuses http://127.0.0.1.
		name: "entra", example: "https://login.microsoftonline.com/TENANT-ID/v2.0",
		subject: "oid", identity: "preferred_username", groups: "groups", scopes: []string{"profile"}, redirect: "http://localhost/callback",
	},
	{
		name: "google", issuer: "https://accounts.google.com", tenants: []string{"hd", "email", "sub"},
		identity: "email", scopes: []string{"email"}, redirect: "http://127.0.0.1/callback", secret: true,
	},
	{
		// Okta compares the port of a redirect URI, too.
		name: "okta", example: "https://ORG.okta.com",
		identity: "preferred_username", groups: "groups", scopes: []string{"profile", "groups"}, redirect: "http://localhost:8250/callback",
	},
	{
		name: "keycloak", example: "https://HOST/realms/REALM",
		identity: "preferred_username", groups: "groups", scopes: []string{"profile"}, redirect: "http://127.0.0.1/callback",
	},
	{
		// sub has the branch or the environment. As a group, it lets a grant name one of those.
		name: "github", issuer: "https://token.actions.githubusercontent.com",
		tenants: []string{"repository_owner_id", "repository_owner", "repository_id", "repository", "enterprise_id", "enterprise", "sub"},
		subject: "repository_id", identity: "repository", groups: "sub", life: time.Hour, job: true,
	},
	{
		name: "gitlab", issuer: "https://gitlab.com",
		tenants: []string{"namespace_id", "namespace_path", "project_id", "project_path", "sub"},
		subject: "project_id", identity: "project_path", groups: "sub", life: time.Hour, job: true,
	},
	{
		name: "kubernetes", example: "https://kubernetes.default.svc.cluster.local",
		subject: "kubernetes.io/serviceaccount/uid", groups: "kubernetes.io/namespace", life: time.Hour,
		renewal: 24 * time.Hour, // Vault Agent requests every certificate again after each login
	},
}

// presetNames lists the names that applyPreset accepts.
func presetNames() (names []string) {
	for _, p := range presets {
		names = append(names, p.name)
	}
	return names
}

// applyPreset fills in the settings of a provider that the administrator has left out. given reports whether a flag was passed, so
// that an empty one turns a preset's value off.
func applyPreset(name string, a *vaultpb.ForeignAuthority, given func(flag string) bool) error {
	i := slices.IndexFunc(presets, func(p preset) bool { return p.name == name })
	if i < 0 {
		return fmt.Errorf("there is no preset %.40q; the presets are %s", name, strings.Join(presetNames(), ", "))
	}
	preset, p := presets[i], a.GetProvider()
	if p.Issuer = cmp.Or(p.GetIssuer(), preset.issuer); p.GetIssuer() == "" {
		return fmt.Errorf("--preset %s needs --issuer, such as %s", name, preset.example)
	}
	if err := preset.check(p); err != nil {
		return err
	}
	if preset.job && p.GetIdentityClaim() != "" && p.GetIdentityClaim() != preset.identity {
		preset.subject = p.GetIdentityClaim() // else every job of a project would get the name, and the grants, of its first one
	}
	p.SubjectClaim, p.IdentityClaim = cmp.Or(p.GetSubjectClaim(), preset.subject), cmp.Or(p.GetIdentityClaim(), preset.identity)
	if !given("groups-claim") {
		p.GroupsClaim = preset.groups
	}
	if !given("redirect-uri") {
		p.RedirectUri = preset.redirect
	}
	if !given("max-life") && !given("renewable-for") && preset.renewal != 0 {
		p.RenewableFor = durationpb.New(preset.renewal)
	}
	if a.GetMaxLife() == nil && preset.life != 0 {
		a.MaxLife = durationpb.New(preset.life)
	}
	scopes := slices.Clone(preset.scopes)
	if p.GetIdentityClaim() == "email" {
		scopes = append(scopes, "email")
	}
	for _, scope := range scopes {
		// Okta's custom authorization servers refuse the scope groups, unless somebody has defined it.
		undefined := scope == "groups" && (strings.Contains(p.GetIssuer(), "/oauth2/") || p.GetGroupsClaim() == "")
		if !undefined && !slices.Contains(p.GetScopes(), scope) {
			p.Scopes = append(p.Scopes, scope)
		}
	}
	return nil
}

func (preset preset) check(p *vaultpb.Provider) error {
	if p.GetIssuer() != preset.issuer {
		return nil
	}
	if !slices.ContainsFunc(p.GetRequire(), func(l *vaultpb.Label) bool { return slices.Contains(preset.tenants, l.GetName()) }) {
		return fmt.Errorf("anyone can get a token from %s, so restrict logins to your organisation: --require %s=VALUE",
			preset.issuer, preset.tenants[0])
	}
	if preset.secret && p.GetClientSecret() == "" {
		return fmt.Errorf("--preset %s needs --client-secret-file, because the provider demands a secret of every client", preset.name)
	}
	return nil
}
