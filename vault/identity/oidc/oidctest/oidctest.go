// Package oidctest runs a provider of OpenID Connect for tests: the example server of ZITADEL's certified library, over TLS on loopback. What is added here is what a
// test must be able to do to a provider: rotate its key, take it away, and be the person who logs in.
package oidctest

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"
)

// The one client, and the one person, who is in the group web.
const (
	ClientID = "conclave"
	Email    = "kim@example.com"
)

var kim = &storage.User{ID: "4711", Username: "kim", Password: "secret", Email: Email, EmailVerified: true}

// Provider is one that runs until its test ends.
type Provider struct {
	*httptest.Server // its URL is the issuer

	Away    atomic.Bool  // it answers everything with 503
	Fetches atomic.Int64 // of its keys

	t     testing.TB
	store *store
}

// Start starts one.
func Start(t testing.TB) *Provider {
	t.Helper()
	p := &Provider{t: t, Server: httptest.NewUnstartedServer(nil)}
	p.store = &store{Storage: storage.NewStorageWithClients(people{}, map[string]*storage.Client{ClientID: storage.NativeClient(ClientID, "http://127.0.0.1/callback", "https://localhost/console/login/callback")})}
	p.Rotate()
	provider := exampleop.SetupServer("https://"+p.Listener.Addr().String(), p.store, nil, false)
	p.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/keys" {
			p.Fetches.Add(1)
		}
		if p.Away.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		provider.ServeHTTP(w, r)
	})
	p.StartTLS()
	t.Cleanup(p.Close)
	return p
}

// Rotate makes another signing key, and withdraws the one before.
func (p *Provider) Rotate() {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		p.t.Fatal(err)
	}
	p.store.key.Store(&key{rand.Text(), private})
}

// Allow registers one more redirect URI for the client.
func (p *Provider) Allow(redirect string) { p.store.redirect.Store(&redirect) }

// SigningKey is the present one.
func (p *Provider) SigningKey() *rsa.PrivateKey { return p.store.key.Load().private }

// Token is one for a program, as Kubernetes gives it to a pod: good for an hour, with these claims beside the usual ones or in their place.
func (p *Provider) Token(claims map[string]any) string {
	all := map[string]any{"iss": p.URL, "aud": ClientID, "sub": kim.ID, "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, claims)
	payload, err := json.Marshal(all)
	if err != nil {
		p.t.Fatal(err)
	}
	signer, err := op.SignerFromKey(p.store.key.Load())
	if err != nil {
		p.t.Fatal(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		p.t.Fatal(err)
	}
	token, _ := signed.CompactSerialize() // it has one signature
	return token
}

// Confirm is Kim, who enters the code of a device.
func (p *Provider) Confirm(code string) error {
	return p.store.CompleteDeviceAuthorization(context.Background(), code, kim.ID)
}

// Visit is Kim's browser: it opens the address, fills in the form, and follows the way back.
func (p *Provider) Visit(address string) error {
	form, err := p.Client().Get(address)
	if err != nil {
		return err
	}
	form.Body.Close()
	back, err := p.Client().PostForm(p.URL+"/login/username", url.Values{"id": {form.Request.URL.Query().Get("authRequestID")}, "username": {kim.Username}, "password": {kim.Password}})
	if err != nil {
		return err
	}
	back.Body.Close()
	if back.Request.URL.Path != "/callback" {
		return fmt.Errorf("the login has ended at %s with %s", back.Request.URL, back.Status)
	}
	return nil
}

type people struct{}

func (people) GetUserByID(string) *storage.User       { return kim }
func (people) GetUserByUsername(string) *storage.User { return kim }
func (people) ExampleClientID() string                { return "service" }

// store is the example's, with a key that can change, groups, and a client that has both flows.
type store struct {
	*storage.Storage
	key      atomic.Pointer[key]
	redirect atomic.Pointer[string]
}

func (s *store) SigningKey(context.Context) (op.SigningKey, error) { return s.key.Load(), nil }
func (s *store) KeySet(context.Context) ([]op.Key, error)          { return []op.Key{public{s.key.Load()}}, nil }

func (s *store) GetClientByClientID(ctx context.Context, id string) (op.Client, error) {
	c, err := s.Storage.GetClientByClientID(ctx, id)
	return client{c, s.redirect.Load()}, err
}

func (s *store) SetUserinfoFromRequest(ctx context.Context, info *oidc.UserInfo, token op.IDTokenRequest, scopes []string) error {
	info.AppendClaims("groups", []string{"web"})
	return s.Storage.SetUserinfoFromRequest(ctx, info, token, scopes)
}

type client struct {
	op.Client
	redirect *string
}

func (c client) RedirectURIs() []string {
	if c.redirect == nil {
		return c.Client.RedirectURIs()
	}
	return append([]string{*c.redirect}, c.Client.RedirectURIs()...)
}

func (client) IDTokenUserinfoClaimsAssertion() bool { return true }
func (client) GrantTypes() []oidc.GrantType {
	return []oidc.GrantType{oidc.GrantTypeCode, oidc.GrantTypeDeviceCode}
}

type key struct {
	id      string
	private *rsa.PrivateKey
}

func (k *key) ID() string                                  { return k.id }
func (k *key) Key() any                                    { return k.private }
func (k *key) SignatureAlgorithm() jose.SignatureAlgorithm { return jose.RS256 }

type public struct{ *key }

func (p public) Key() any                           { return &p.private.PublicKey }
func (p public) Algorithm() jose.SignatureAlgorithm { return jose.RS256 }
func (p public) Use() string                        { return "sig" }
