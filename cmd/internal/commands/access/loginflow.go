package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	vaultoidc "github.com/conclave-vault/conclave/vault/identity/oidc"
)

// patience is how long a person has to log in.
const patience = 10 * time.Minute

// errAway is the error of a provider that cannot be asked.
var errAway = errors.New("the provider does not answer")

// loginFlow is one login.
//
// It gets an ID token for the person at the terminal: by the device flow (RFC 8628), or by a browser on this machine (RFC 8252), both
// with PKCE. It knows nothing of the cluster, which verifies the token itself.
type loginFlow struct {
	Issuer, ClientID string
	Scopes           []string
	Client           *http.Client

	Nonce  string   // binds the token to a session, where the provider takes one
	Fresh  bool     // the person is to authenticate anew, so that a second factor counts from now
	ACR    []string // asked for if Fresh
	Port   int      // of the browser's way back; 0: any
	Say    func(format string, args ...any)
	Browse func(url string) // starts a browser

	Browser bool // do not try the device flow
	// Redirect is the browser's way back, as it is registered at the provider. If it is set, the browser also takes over when the
	// provider refuses the client the device flow.
	Redirect string
}

// Token runs the flow, and returns the ID token and the access token.
func (f loginFlow) Token(ctx context.Context) (none vaultoidc.Tokens, _ error) {
	ctx, cancel := context.WithTimeout(oidc.ClientContext(ctx, f.Client), patience)
	defer cancel()
	provider, err := oidc.NewProvider(ctx, f.Issuer)
	if err != nil {
		return none, fmt.Errorf("%w: %s: %w", errAway, f.Issuer, err)
	}
	config := &oauth2.Config{ClientID: f.ClientID, Endpoint: provider.Endpoint(), Scopes: append([]string{oidc.ScopeOpenID}, f.Scopes...)}
	config.Endpoint.AuthStyle = oauth2.AuthStyleInParams // a secret is added by the cluster, behind Client
	options := []oauth2.AuthCodeOption{oidc.Nonce(f.Nonce)}
	if f.Fresh {
		options = append(options, oauth2.SetAuthURLParam("max_age", "0"))
	}
	if f.Fresh && len(f.ACR) > 0 {
		options = append(options, oauth2.SetAuthURLParam("acr_values", strings.Join(f.ACR, " ")))
	}
	run := f.byBrowser
	if !f.Browser && config.Endpoint.DeviceAuthURL != "" {
		run = f.byDevice
	}
	token, err := run(ctx, config, options)
	if code, description := refusal(err); vaultoidc.RefusesClient(code) || strings.Contains(description, "client_secret") {
		err = fmt.Errorf("%w; if the client has a secret, an administrator must give its current value to conclave provider add "+
			"--client-secret-file", err)
	}
	if err != nil {
		return none, fmt.Errorf("logging in at %s: %w", f.Issuer, err)
	}
	id, _ := token.Extra("id_token").(string)
	if id == "" {
		return none, errors.New("the provider returned no ID token: its administrator has to allow the scope openid for this client")
	}
	return vaultoidc.Tokens{JWT: id, Access: token.AccessToken}, nil
}

// refusal is the provider's error response (RFC 6749 §5.2) in an error; empty if it has none.
func refusal(err error) (code, description string) {
	var said struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
	}
	if refused, is := errors.AsType[*oauth2.RetrieveError](err); is {
		_ = json.Unmarshal(refused.Body, &said) // another body has no code
	}
	return said.Code, said.Description
}

func (f loginFlow) byDevice(ctx context.Context, config *oauth2.Config, options []oauth2.AuthCodeOption) (*oauth2.Token, error) {
	// RFC 8628 has no PKCE, but a Keycloak client that demands it does so in this flow too.
	verifier := oauth2.GenerateVerifier()
	proof := []oauth2.AuthCodeOption{oauth2.VerifierOption(verifier)}
	asked, err := config.DeviceAuth(ctx, append(slices.Clip(options), oauth2.S256ChallengeOption(verifier))...)
	if code, _ := refusal(err); code == "invalid_request" { // a provider should ignore parameters that it does not know, but may not
		if plain, again := config.DeviceAuth(ctx, options...); again == nil {
			asked, proof, err = plain, nil, nil
		}
	}
	if code, _ := refusal(err); vaultoidc.RefusesClient(code) && f.Redirect != "" {
		f.Say("The provider refuses the device flow (%s), so the login needs a browser.", code)
		return f.byBrowser(ctx, config, options)
	}
	if err != nil {
		return nil, fmt.Errorf("%w; if this client may not use the device flow, try --browser", err)
	}
	f.Say("Open %s and enter the code %s", asked.VerificationURI, asked.UserCode)
	polls := &patientPolls{next: f.Client.Transport, say: f.Say}
	token, err := config.DeviceAccessToken(oidc.ClientContext(ctx, &http.Client{Transport: polls}), asked, proof...)
	switch expired := errors.Is(err, context.DeadlineExceeded); {
	case expired && polls.failure != nil:
		return nil, fmt.Errorf("%w (%w), and the code has expired", errAway, polls.failure)
	case expired:
		return nil, fmt.Errorf("the code was not confirmed in time: %w", err)
	}
	return token, err
}

func (f loginFlow) byBrowser(ctx context.Context, config *oauth2.Config, options []oauth2.AuthCodeOption) (*oauth2.Token, error) {
	redirect, err := vaultoidc.ParseRedirect(cmp.Or(f.Redirect, "http://127.0.0.1/callback"))
	if err != nil {
		return nil, err
	}
	port := cmp.Or(redirect.Port(), "0")
	if f.Port != 0 {
		port = strconv.Itoa(f.Port)
	}
	back, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		return nil, fmt.Errorf("listening for the browser's redirect: %w", err)
	}
	redirect.Host = fmt.Sprintf("%s:%d", redirect.Hostname(), back.Addr().(*net.TCPAddr).Port)
	config.RedirectURL = redirect.String()
	state, verifier, came := rand.Text(), oauth2.GenerateVerifier(), make(chan *http.Request, 1)
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("state") != state { // any page in the browser can call this port
			http.Error(w, "This is not the login that conclave waits for.", http.StatusBadRequest)
			return
		}
		_, _ = fmt.Fprintln(w, "Go back to the terminal. You can close this window.")
		select {
		case came <- r:
		default:
		}
	})}
	go func() { _ = server.Serve(back) }()
	defer func() {
		last, cancel := context.WithTimeout(ctx, time.Second) // for the browser to get its page
		defer cancel()
		_ = server.Shutdown(last)
	}()
	address := config.AuthCodeURL(state, append(options, oauth2.S256ChallengeOption(verifier))...)
	f.Say("Open %s in a browser on this machine", address)
	f.Browse(address)
	select {
	case r := <-came:
		answer := r.URL.Query()
		if answer.Has("error") {
			return nil, fmt.Errorf("the provider says %.80s: %.200s", answer.Get("error"), answer.Get("error_description"))
		}
		return config.Exchange(ctx, answer.Get("code"), oauth2.VerifierOption(verifier))
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
