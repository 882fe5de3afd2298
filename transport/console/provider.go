package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/oauth2"
	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
)

// flow is a login at a provider that is under way: the authorization code flow, with PKCE (RFC 7636). The browser keeps it, sealed.
type flow struct {
	Provider, State, Verifier, Next string
	Secret                          string // of the session to come; its hash is in the nonce
	Hash                            []byte
}

const (
	// warningsCookie carries the warnings of a login to the first page after it.
	warningsCookie = "__Host-conclave-warnings"
	// maxWarnings fit a cookie.
	maxWarnings = 3
)

// rediscover is how long a provider's addresses are kept.
const rediscover = 5 * time.Minute

// providers keeps strangers from having the node flood a provider, and from using up the logins of others.
type providers struct {
	found   *lru.Cache[string, discovered] // by issuer
	sources *lru.Cache[netip.Prefix, *rate.Limiter]
}

type discovered struct {
	oauth2.Endpoint
	at time.Time
}

func newProviders() *providers {
	found, _ := lru.New[string, discovered](64) // they fail for no size above 0
	sources, _ := lru.New[netip.Prefix, *rate.Limiter](4096)
	return &providers{found, sources}
}

// mayCallOut allows each address, or each /64 of IPv6, two calls a second.
func (v *visit) mayCallOut() error {
	from, _ := netip.ParseAddrPort(v.r.RemoteAddr)
	address := from.Addr().Unmap()
	source, _ := address.Prefix(min(64, address.BitLen()))
	v.providers.sources.ContainsOrAdd(source, rate.NewLimiter(2, 30))
	if limiter, known := v.providers.sources.Get(source); !known || !limiter.Allow() {
		return kind.New(kind.Limit, "too many logins come from your address: try again in a moment", nil)
	}
	return nil
}

// provider asks the cluster where to log in, and the provider for its addresses. The context is for further calls to the provider.
func (v *visit) provider(name string) (context.Context, *vaultpb.GetProviderReply, *oauth2.Config, error) {
	p, err := v.GetProvider(v.ctx(), &vaultpb.GetProviderRequest{Name: name})
	if err != nil {
		return nil, nil, nil, err
	}
	client, err := oidc.HTTPClient(p.GetCertificates())
	if err != nil {
		return nil, nil, nil, err
	}
	if client.Timeout = patience; p.GetRelay() {
		client = oidc.ThroughCluster(client, func(ctx context.Context, form string) (oidc.Answer, error) {
			reply, err := v.RelayLogin(ctx, &vaultpb.RelayLoginRequest{Provider: p.GetName(), Form: form})
			return oidc.Answer{JSON: reply.GetAnswer(), Refused: reply.GetRefused()}, err
		})
	}
	ctx := gooidc.ClientContext(v.ctx(), client)
	found, known := v.providers.found.Get(p.GetIssuer())
	if !known || time.Since(found.at) > rediscover {
		if err := v.mayCallOut(); err != nil {
			return nil, nil, nil, err
		}
		said, err := gooidc.NewProvider(ctx, p.GetIssuer())
		if err != nil || !strings.HasPrefix(said.Endpoint().AuthURL, "https://") { // why is not for strangers: it tells of the node's network
			return nil, nil, nil, kind.New(kind.Unavailable, "provider "+p.GetName()+" does not answer this node: try again later, or log in another way", nil)
		}
		found = discovered{said.Endpoint(), time.Now()}
		v.providers.found.Add(p.GetIssuer(), found)
	}
	config := &oauth2.Config{
		ClientID: p.GetClientId(), Endpoint: found.Endpoint, Scopes: append([]string{gooidc.ScopeOpenID}, p.GetScopes()...),
		RedirectURL: "https://" + v.r.Host + to("login/callback"), // the provider has the list of those that are right
	}
	config.Endpoint.AuthStyle = oauth2.AuthStyleInParams // a secret is added by RelayLogin
	return ctx, p, config, nil
}

func leaveForProvider(v *visit) error {
	_, p, config, err := v.provider(v.get("provider"))
	if err != nil {
		return v.showLogin(v.next(), err)
	}
	secret, hash := warrant.NewSecret()
	f := flow{Provider: p.GetName(), State: rand.Text(), Verifier: oauth2.GenerateVerifier(), Next: v.next(), Secret: secret, Hash: hash[:]}
	options := []oauth2.AuthCodeOption{gooidc.Nonce(oidc.Nonce(hash)), oauth2.S256ChallengeOption(f.Verifier)}
	if v.get("fresh") != "" {
		options = append(options, oauth2.SetAuthURLParam("max_age", "0"))
		if acr := p.GetFactorAcr(); len(acr) > 0 {
			options = append(options, oauth2.SetAuthURLParam("acr_values", strings.Join(acr, " ")))
		}
	}
	if err := v.keep(flowCookie, f, loginLife); err != nil {
		return err
	}
	return v.redirect(config.AuthCodeURL(f.State, options...))
}

func backFromProvider(v *visit) error {
	var f flow
	if !v.read(v.r, flowCookie, &f) || v.get("state") != f.State { // else somebody would log the browser in as himself
		return v.showLogin("", kind.New(kind.Unauthenticated, "this login did not begin in this browser, or took more than ten minutes: log in again", nil))
	}
	v.forget(flowCookie)
	token, err := v.finish(f)
	if err != nil {
		return v.showLogin(f.Next, err)
	}
	return v.begin(session{Token: token, Provided: true, Next: f.Next})
}

// finish turns the provider's code into a session. The cluster verifies the ID token.
func (v *visit) finish(f flow) (token string, _ error) {
	if refused := v.get("error"); refused != "" {
		return "", kind.New(kind.Unauthenticated, fmt.Sprintf("the provider says %.80s: %.200s", refused, v.get("error_description")), nil)
	}
	ctx, p, config, err := v.provider(f.Provider)
	if err == nil {
		err = v.mayCallOut()
	}
	if err != nil {
		return "", err
	}
	answer, err := config.Exchange(ctx, v.get("code"), oauth2.VerifierOption(f.Verifier))
	if err != nil {
		why := "it does not answer"
		if e := (*oauth2.RetrieveError)(nil); errors.As(err, &e) {
			why = fmt.Sprintf("%.80s", cmp.Or(e.ErrorCode, e.Response.Status))
		} else if kind.Of(err) == kind.Sealed {
			why = "this node is sealed, and cannot decrypt the client secret"
		}
		return "", kind.New(kind.Unauthenticated, "the provider gave no token for its code ("+why+"): log in again; "+
			"if the client has a secret, an administrator must give it to conclave provider add", nil)
	}
	jwt, _ := answer.Extra("id_token").(string)
	request := &vaultpb.LoginRequest{Provider: f.Provider, Jwt: jwt, SecretSha256: f.Hash}
	if p.GetUserinfo() {
		request.AccessToken = answer.AccessToken
	}
	reply, err := v.Login(v.ctx(), request)
	if warnings := reply.GetWarnings(); len(warnings) > 0 {
		err = v.keep(warningsCookie, warnings[:min(len(warnings), maxWarnings)], loginLife)
	}
	return warrant.FormatToken(reply.GetSession().GetId(), f.Secret, false), err
}
