package oidc

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Credentials are what the nodes present to a provider, in clear. Either may be empty.
type Credentials struct {
	ClientSecret, DiscoveryToken []byte
}

// secretKind is one of a provider's secrets.
type secretKind struct {
	name   string
	sealed func(*fsm.Provider) []byte
}

var (
	clientSecret   = secretKind{"client secret", func(p *fsm.Provider) []byte { return p.ClientSecret }}
	discoveryToken = secretKind{"discovery token", func(p *fsm.Provider) []byte { return p.DiscoveryToken }}
)

// of is the purpose that binds a ciphertext to its provider and its use.
func (k secretKind) of(provider string) string { return provider + "/" + k.name }

func (k secretKind) check(secret []byte) error {
	if len(secret) > fsm.MaxProviderSecret || slices.ContainsFunc(secret, func(b byte) bool { return b < ' ' || b > '~' }) {
		return fmt.Errorf("a %s must be one line of at most %d ASCII characters", k.name, fsm.MaxProviderSecret) // RFC 6749 §A.2
	}
	return nil
}

// Trust records a provider, or replaces its settings, which ends its sessions. The provider is asked for its keys first, so a slip in
// its address shows now.
func (l *Logins) Trust(
	ctx context.Context, c policy.Principal, id fsm.RequestID, order fsm.TrustAuthority, given Credentials,
) (uint64, error) {
	s, err := l.plane.CurrentFor(ctx, c, fsm.ActionOf(order), fsm.Resource{})
	if err != nil {
		return 0, err
	}
	a, p := &order.Authority, order.Authority.Provider
	a.MaxLife = cmp.Or(a.MaxLife, DefaultLife)
	claimGiven := p.SubjectClaim != ""
	if err := cmp.Or(complete(p), clientSecret.check(given.ClientSecret), discoveryToken.check(given.DiscoveryToken)); err != nil {
		return 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	if err := checkBinding(s, *a, claimGiven); err != nil {
		return 0, err
	}
	if p.ClientSecret, err = l.seal(ctx, s, a.Name, clientSecret, given.ClientSecret); err != nil {
		return 0, err
	}
	if p.DiscoveryToken, err = l.seal(ctx, s, a.Name, discoveryToken, given.DiscoveryToken); err != nil {
		return 0, err
	}
	set, err := l.newKeySet(a)
	if err == nil && !set.fixed {
		_, err = set.fetch(ctx)
	}
	if err == nil && p.Userinfo {
		if _, err = set.userinfoEndpoint(ctx); err != nil {
			err = fmt.Errorf("--userinfo: %w", err)
		}
	}
	if err != nil {
		return 0, fmt.Errorf("%w: node %s: %w", control.ErrInvalid, l.plane.Node, err)
	}
	done, err := l.plane.Order(ctx, c, id, order)
	return done.Index, err
}

// checkBinding refuses a change to binding by name that only follows from a forgotten flag, because that change is permanent.
func checkBinding(s *fsm.State, a fsm.ForeignAuthority, claimGiven bool) error {
	was := s.Foreign().Authority(a.Name)
	if !was.CanBindByName(a) {
		return nil
	}
	if !claimGiven {
		return &control.Refused{Code: fsm.CodeExists, Message: fmt.Sprintf("provider %s identifies its users by the claim %s: pass its "+
			"--preset or --subject-claim again, or change it permanently to binding by name with --subject-claim %s",
			a.Name, was.Provider.SubjectClaim, a.Provider.IdentityClaim)}
	}
	if r := s.CheckBindByNameLevel(); r.Code != fsm.CodeOK {
		return &control.Refused{Code: fsm.CodeExists, Message: r.Message} // the code with which Apply refuses it
	}
	return nil
}

// complete fills in the defaults, and checks what the state machine does not parse.
func complete(p *fsm.Provider) (err error) {
	p.SubjectClaim, p.IdentityClaim = cmp.Or(p.SubjectClaim, "sub"), cmp.Or(p.IdentityClaim, "sub")
	if len(p.FactorAMR)+len(p.FactorACR) == 0 {
		p.FactorAMR = []string{"mfa"} // RFC 8176
	}
	slices.SortFunc(p.Require, func(a, b fsm.Label) int { return cmp.Compare(a.Name, b.Name) })
	if p.TrustEmail && p.IdentityClaim != "email" {
		return errors.New("--trust-email applies only with --identity-claim email")
	}
	if p.RedirectURI != "" {
		if _, err := ParseRedirect(p.RedirectURI); err != nil {
			return err
		}
	}
	if len(p.JWKS) > 0 {
		p.JWKS, err = ReadKeySet(p.JWKS)
	}
	return err
}

// ParseRedirect accepts the address to which a browser returns on the user's own machine (RFC 8252 §7.3).
func ParseRedirect(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" || !slices.Contains([]string{"127.0.0.1", "localhost"}, u.Hostname()) ||
		u.User != nil || strings.ContainsAny(text, "?#") {
		return nil, fmt.Errorf("%.80q is not a loopback redirect URI, such as http://localhost/callback or http://127.0.0.1:8250/callback", text)
	}
	return u, nil
}

// seal encrypts a secret, or reuses a ciphertext of it that the state has. A repeated command is then the same command, which is how
// retries and approved requests are recognised.
func (l *Logins) seal(ctx context.Context, s *fsm.State, provider string, kind secretKind, secret []byte) ([]byte, error) {
	if len(secret) == 0 {
		return nil, nil
	}
	// Providers can be changed at every feature level, because an administrator may need one to log in and raise the level.
	if r := s.Requires(fsm.ProviderSecretLevel, "a "+kind.name); r.Code != fsm.CodeOK {
		return nil, &control.Refused{Code: r.Code, Message: r.Message}
	}
	for _, earlier := range settingsOf(s, provider) {
		sealed := kind.sealed(earlier)
		if len(sealed) == 0 {
			continue
		}
		had, err := l.secrets.Open(ctx, kind.of(provider), sealed)
		same := err == nil && subtle.ConstantTimeCompare(had, secret) == 1
		if clear(had); same {
			return sealed, nil
		}
	}
	return l.secrets.Seal(ctx, kind.of(provider), secret)
}

// settingsOf lists a provider's settings in force, and those that wait for approval.
func settingsOf(s *fsm.State, provider string) (all []*fsm.Provider) {
	if a := s.Foreign().Authority(provider); a != nil && a.Provider != nil {
		all = append(all, a.Provider)
	}
	for _, r := range s.Approvals().Requests() {
		if !r.Open(s.Time()) {
			continue
		}
		command, _ := fsm.DecodeCommand(r.Command) // the state machine has encoded it
		if trust, is := command.(fsm.TrustAuthority); is && trust.Authority.Name == provider && trust.Authority.Provider != nil {
			all = append(all, trust.Authority.Provider)
		}
	}
	return all
}
