package oidc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

const (
	// maxForm has room for the longest authorization codes, which are a few kilobytes.
	maxForm = 16 << 10
	// maxRelayed requests of one node are at one provider at a time. Callers are unauthenticated, and must not make a node flood it.
	maxRelayed = 8

	codeGrant   = "authorization_code"
	deviceGrant = "urn:ietf:params:oauth:grant-type:device_code"
)

// relayable lists the parameters of each request that is relayed, by its grant type. All others would let anyone act as the client:
// client_credentials, password, refresh_token, token exchange.
var relayable = map[string]struct{ required, optional []string }{
	"":          {optional: []string{"nonce", "max_age", "acr_values", "code_challenge", "code_challenge_method"}},
	codeGrant:   {required: []string{"grant_type", "code", "redirect_uri", "code_verifier"}},
	deviceGrant: {required: []string{"grant_type", "device_code"}, optional: []string{"code_verifier"}},
}

// passedOn are the members of an answer that the caller gets. Access and refresh tokens are for the client, which is the cluster.
// See sealAccessToken for a provider with the setting Userinfo.
var passedOn = []string{
	"id_token", "error", "error_description",
	"device_code", "user_code", "verification_uri", "verification_url", "verification_uri_complete", "expires_in", "interval",
}

// Answer is a provider's response to a relayed request.
type Answer struct {
	JSON    string
	Refused bool
}

// relay is what one node knows of a provider's endpoints.
type relay struct {
	room  *semaphore.Weighted
	found atomic.Pointer[endpoints]
}

type endpoints struct {
	Token       string   `json:"token_endpoint"`
	Device      string   `json:"device_authorization_endpoint"`
	Userinfo    string   `json:"userinfo_endpoint"`
	AuthMethods []string `json:"token_endpoint_auth_methods_supported"`

	at    time.Duration
	style atomic.Int32 // the one that has worked last
}

// style is a way of presenting the client secret (RFC 6749 §2.3.1).
type style int32

const (
	inForm style = iota
	inHeader
	inHeaderUnescaped // Glewlwyd, for one, does not undo the escaping that the RFC demands
	styles
)

// Relay sends one request of a login to a provider, with the client secret.
func (l *Logins) Relay(ctx context.Context, provider, form string) (Answer, error) {
	a, s, err := l.Provider(ctx, provider)
	if err != nil {
		return Answer{}, err
	}
	request, err := relayedForm(a.Provider, form)
	if err != nil {
		return Answer{}, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	if err := a.Stands(); err != nil {
		return Answer{}, &control.Refused{Code: fsm.CodeDenied, Message: err.Error()}
	}
	set, err := l.keysOf(s, a)
	if err != nil {
		return Answer{}, err
	}
	if err := set.relay.room.Acquire(ctx, 1); err != nil {
		return Answer{}, err
	}
	defer set.relay.room.Release(1)
	secret, err := l.secrets.Open(ctx, clientSecret.of(a.Name), a.Provider.ClientSecret)
	if err != nil {
		return Answer{}, fmt.Errorf("decrypting the client secret of provider %s: %w", a.Name, err)
	}
	defer clear(secret)
	said, err := set.send(ctx, request, a.Provider.Audience, string(secret))
	if err != nil {
		return Answer{}, fmt.Errorf("%w to %s: %.300s", ErrRelay, a.Provider.Issuer, err.Error())
	}
	var access string
	if a.Provider.Userinfo {
		if access, err = l.sealAccessToken(ctx, a.Name, said); err != nil {
			return Answer{}, fmt.Errorf("encrypting the access token of provider %s: %w", a.Name, err)
		}
	}
	return said.answer(string(secret), access), nil
}

// relayedForm keeps what a login needs of a caller's form. The client and the scopes are the provider's settings.
func relayedForm(p *fsm.Provider, form string) (url.Values, error) {
	if len(p.ClientSecret) == 0 {
		return nil, errors.New("the provider has no client secret, so call it directly")
	}
	if len(form) > maxForm {
		return nil, fmt.Errorf("the form may have at most %d bytes", maxForm)
	}
	given, err := url.ParseQuery(form)
	if err != nil {
		return nil, errors.New("the form is not URL-encoded") // the error would quote a part of the code
	}
	grant := given.Get("grant_type")
	names, known := relayable[grant]
	if !known {
		return nil, fmt.Errorf("only logins are relayed, and not the grant type %.60q", grant)
	}
	kept := url.Values{}
	for _, name := range slices.Concat(names.required, names.optional) {
		if value := given.Get(name); value != "" {
			kept.Set(name, value)
		} else if slices.Contains(names.required, name) {
			return nil, fmt.Errorf("the form lacks %s", name)
		}
	}
	if grant == "" {
		kept.Set("scope", strings.Join(append([]string{oidc.ScopeOpenID}, p.Scopes...), " "))
	}
	return kept, nil
}

// endpoints returns the provider's addresses, and discovers them if they are old.
func (s *keySet) endpoints(ctx context.Context) (*endpoints, error) {
	to := s.relay.found.Load()
	if to == nil || s.now()-to.at > freshKeys {
		to = &endpoints{at: s.now()}
		if err := s.discover(ctx, to); err != nil {
			return nil, err
		}
		if !slices.Contains(to.AuthMethods, "client_secret_post") {
			to.style.Store(int32(inHeader))
		}
		s.relay.found.Store(to)
	}
	return to, nil
}

// send tries each style until the provider knows the client: discovery says what the provider supports, but a client may be
// registered for only one of them.
func (s *keySet) send(ctx context.Context, form url.Values, client, secret string) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	to, err := s.endpoints(ctx)
	if err != nil {
		return response{}, err
	}
	address := to.Token
	if !form.Has("grant_type") {
		address = to.Device
	}
	if address == "" {
		return refusedWith("unsupported_grant_type", "the provider has no such endpoint"), nil
	}
	usual := style(to.style.Load())
	first, err := s.post(ctx, address, form, client, secret, usual)
	if err != nil || !first.refusesClient() {
		return first, err
	}
	for other := range styles {
		if other == usual || other == inHeaderUnescaped && url.QueryEscape(client+secret) == client+secret {
			continue
		}
		if next, err := s.post(ctx, address, form, client, secret, other); err == nil && !next.refusesClient() {
			to.style.Store(int32(other))
			return next, nil
		}
	}
	return first, nil
}

// response is what a token or device endpoint has said.
type response struct {
	status  int
	members map[string]json.RawMessage
}

// refusedWith is an error response that the node gives in the provider's place.
func refusedWith(code, description string) response {
	r := response{http.StatusBadRequest, map[string]json.RawMessage{}}
	r.members["error"], _ = json.Marshal(code) // a string always has an encoding
	r.members["error_description"], _ = json.Marshal(description)
	return r
}

func (s *keySet) post(ctx context.Context, address string, form url.Values, client, secret string, how style) (response, error) {
	if how == inForm {
		form = maps.Clone(form)
		form.Set("client_id", client)
		form.Set("client_secret", secret)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(form.Encode()))
	if err != nil {
		return response{}, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Accept", "application/json")
	switch how {
	case inHeader:
		request.SetBasicAuth(url.QueryEscape(client), url.QueryEscape(secret))
	case inHeaderUnescaped:
		request.SetBasicAuth(client, secret)
	}
	answer, err := s.client.Transport.RoundTrip(request) // follows no redirect, which would take the secret elsewhere
	if err != nil {
		return response{}, err
	}
	defer func() { _ = answer.Body.Close() }()
	r := response{status: answer.StatusCode}
	err = json.NewDecoder(answer.Body).Decode(&r.members)
	// A failed poll is answered, and is no error: the caller would repeat it at once at other nodes, and then give the login up.
	switch poll := form.Get("grant_type") == deviceGrant; {
	case poll && r.status == http.StatusTooManyRequests:
		return refusedWith("slow_down", "the provider limits the rate of requests"), nil
	case poll && (r.status/100 == 5 || r.status == http.StatusRequestTimeout):
		return refusedWith("temporarily_unavailable", fmt.Sprintf("the provider returned status %d", r.status)), nil
	case r.status/100 == 4: // some providers refuse without a body
		return r, nil
	case r.status != http.StatusOK:
		return r, fmt.Errorf("%s returned %s", address, answer.Status)
	case err != nil:
		return r, fmt.Errorf("%s did not return a JSON object", address)
	}
	return r, nil
}

// refusal is the error code of a response; empty if it is none.
func (r response) refusal() (code string) {
	switch _ = json.Unmarshal(r.members["error"], &code); {
	case code != "" || r.status == http.StatusOK:
		return code
	case r.status == http.StatusUnauthorized || r.status == http.StatusForbidden:
		return "invalid_client"
	}
	return "invalid_request"
}

func (r response) refusesClient() bool { return RefusesClient(r.refusal()) }

// RefusesClient reports whether an OAuth error code says that the client is unknown, or may not do what it asked.
func RefusesClient(code string) bool {
	return code == "invalid_client" || code == "unauthorized_client"
}

func (r response) answer(secret, sealedAccess string) Answer {
	kept := map[string]json.RawMessage{}
	if sealedAccess != "" {
		kept["access_token"], _ = json.Marshal(sealedAccess) // a string always has an encoding
	}
	for _, name := range passedOn {
		if value, has := r.members[name]; has {
			kept[name] = value
		}
	}
	code := r.refusal()
	if code != "" {
		kept["error"], _ = json.Marshal(code) // a string always has an encoding
	}
	var description string
	if _ = json.Unmarshal(kept["error_description"], &description); strings.Contains(description, secret) {
		delete(kept, "error_description")
	}
	text, _ := json.Marshal(kept) // its values were decoded as JSON
	return Answer{JSON: string(bytes.ToValidUTF8(text, nil)), Refused: code != ""}
}

// ThroughCluster returns a client for the oauth2 package that hands each POST to send, which calls Relay at a node. Discovery still
// goes directly to the provider.
func ThroughCluster(direct *http.Client, send func(ctx context.Context, form string) (Answer, error)) *http.Client {
	client := *direct
	client.Transport = relayed{direct.Transport, send}
	return &client
}

type relayed struct {
	direct http.RoundTripper
	send   func(ctx context.Context, form string) (Answer, error)
}

// RoundTrip implements http.RoundTripper.
func (t relayed) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodPost {
		return t.direct.RoundTrip(r)
	}
	form, err := io.ReadAll(r.Body)
	if err = errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	answer, err := t.send(r.Context(), string(form))
	if err != nil {
		return nil, err
	}
	members := map[string]json.RawMessage{"access_token": []byte(`"withheld"`)} // oauth2 takes an answer without one for a failure
	if err := json.Unmarshal([]byte(answer.JSON), &members); err != nil {
		return nil, fmt.Errorf("reading the node's answer: %w", err)
	}
	status := http.StatusOK
	if answer.Refused {
		status = http.StatusBadRequest
		delete(members, "access_token")
	}
	body, err := json.Marshal(members)
	if err != nil {
		return nil, err
	}
	return &http.Response{
		StatusCode: status, Status: http.StatusText(status), Request: r,
		Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(bytes.NewReader(body)),
	}, nil
}
