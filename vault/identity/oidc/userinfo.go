package oidc

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// ErrUserinfo means that a provider's userinfo endpoint did not answer this node.
var ErrUserinfo = control.NodeError("the provider's userinfo endpoint cannot be asked")

// errBearerRefused means that the endpoint answered, and did not accept the token.
var errBearerRefused = errors.New("the userinfo endpoint refuses the access token")

// ofTheToken are the claims that describe a token or one authentication, and not the user. They never come from the userinfo endpoint.
var ofTheToken = []string{"iss", "aud", "azp", "exp", "iat", "nbf", "nonce", "auth_time", "acr", "amr", "events"}

// addUserinfo completes the claims of a verified token from the userinfo endpoint (OpenID Connect Core §5.3), if the provider has
// that setting and a claim is missing.
func (l *Logins) addUserinfo(
	ctx context.Context, s *fsm.State, a *fsm.ForeignAuthority, c claims, given Tokens,
) (warnings []string, err error) {
	if !a.Provider.Userinfo || !c.lacksAny(a.Provider) {
		return nil, nil
	}
	bearer, err := l.bearer(ctx, a, given)
	if err != nil {
		return nil, err
	}
	set, err := l.keysOf(s, a)
	if err != nil {
		return nil, err
	}
	info, err := set.userinfo(ctx, bearer, a.Provider.Audience)
	switch refused := errors.Is(err, errBearerRefused); {
	case refused && given.Access == "":
		return []string{"the userinfo endpoint added no claims, because it does not accept your JWT as an access token"}, nil
	case refused:
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w at %s: %.300s", ErrUserinfo, a.Provider.Issuer, err.Error())
	case c.name("sub") == "" || info.name("sub") != c.name("sub"): // §5.3.2: the access token may be another user's
		return nil, errors.New("the userinfo endpoint describes another user: its claim sub differs from the token's")
	}
	for _, name := range ofTheToken {
		delete(info, name)
	}
	// Each source says only of its own address whether it is verified.
	if c["email"] == nil && info["email"] != nil {
		delete(c, "email_verified")
		delete(c, "xms_edov")
	} else if fsm.LowercaseMailAddress(c.name("email")) != fsm.LowercaseMailAddress(info.name("email")) {
		delete(info, "email_verified")
		delete(info, "xms_edov")
	}
	c.fillFrom(info)
	return nil, nil
}

// lacksAny reports whether a claim is missing that the provider's settings use.
func (c claims) lacksAny(p *fsm.Provider) bool {
	used := []string{p.SubjectClaim, p.IdentityClaim, p.GroupsClaim}
	for _, want := range p.Require {
		used = append(used, want.Name)
	}
	if p.IdentityClaim == "email" && c["xms_edov"] == nil {
		used = append(used, "email_verified")
	}
	return slices.ContainsFunc(used, func(path string) bool { return path != "" && c.at(path) == nil })
}

// fillFrom adds the claims that c lacks, also inside objects. It replaces none.
func (c claims) fillFrom(other claims) {
	for name, value := range other {
		mine, nested := c[name].(map[string]any)
		if theirs, alike := value.(map[string]any); nested && alike {
			claims(mine).fillFrom(theirs)
		} else if c[name] == nil {
			c[name] = value
		}
	}
}

// bearer is the token to ask with. A program's JWT is often an access token itself.
func (l *Logins) bearer(ctx context.Context, a *fsm.ForeignAuthority, given Tokens) (string, error) {
	switch {
	case given.Access == "":
		return given.JWT, nil
	case len(a.Provider.ClientSecret) == 0:
		return given.Access, nil
	}
	sealed, err := base64.RawURLEncoding.DecodeString(given.Access)
	if err != nil {
		return "", errors.New("the provider has a client secret, so the access token must be the one that RelayLogin returned")
	}
	access, err := l.secrets.Open(ctx, accessTokenOf(a.Name, given.JWT), sealed)
	if err != nil {
		return "", &undecryptable{err}
	}
	defer clear(access)
	return string(access), nil
}

// undecryptable keeps the kind of its cause, so that a caller can tell a sealed node from a token that was not issued for this login.
type undecryptable struct{ cause error }

func (u *undecryptable) Error() string {
	return "decrypting the access token that RelayLogin returned with this ID token: " + u.cause.Error()
}

func (u *undecryptable) Unwrap() error { return u.cause }

// accessTokenOf is the purpose that binds a relayed access token to the ID token that was issued with it.
func accessTokenOf(provider, idToken string) string {
	return fmt.Sprintf("%s/access token/%x", provider, sha256.Sum256([]byte(idToken)))
}

// sealAccessToken returns the access token of a response in a form that only Login can use. It is empty if the response has none.
func (l *Logins) sealAccessToken(ctx context.Context, provider string, r response) (string, error) {
	var id, access string
	if json.Unmarshal(r.members["id_token"], &id) != nil || json.Unmarshal(r.members["access_token"], &access) != nil || access == "" {
		return "", nil
	}
	sealed, err := l.secrets.Seal(ctx, accessTokenOf(provider, id), []byte(access))
	return base64.RawURLEncoding.EncodeToString(sealed), err
}

// userinfoEndpoint is the address that discovery names.
func (s *keySet) userinfoEndpoint(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	to, err := s.endpoints(ctx)
	if err != nil {
		return "", err
	}
	if !strings.HasPrefix(to.Userinfo, "https://") {
		return "", errors.New("the provider's discovery document has no userinfo_endpoint with https")
	}
	return to.Userinfo, nil
}

// userinfo asks for the claims of the user to whom a token was issued.
func (s *keySet) userinfo(ctx context.Context, bearer, client string) (claims, error) {
	if strings.ContainsFunc(bearer, func(r rune) bool { return r < ' ' || r > '~' }) { // RFC 6749 §A.12
		return nil, fmt.Errorf("%w: it is not one line of ASCII characters", errBearerRefused)
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if err := s.relay.room.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.relay.room.Release(1)
	address, err := s.userinfoEndpoint(ctx)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/json, application/jwt")
	request.Header.Set("Authorization", "Bearer "+bearer)
	answer, err := s.client.Transport.RoundTrip(request) // follows no redirect, which would take the token elsewhere
	if err != nil {
		return nil, err
	}
	defer func() { _ = answer.Body.Close() }()
	switch answer.StatusCode {
	case http.StatusOK:
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden: // RFC 6750 §3.1
		return nil, fmt.Errorf("%w (status %d)", errBearerRefused, answer.StatusCode)
	default:
		return nil, fmt.Errorf("%s returned %s", address, answer.Status)
	}
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", address, err)
	}
	if strings.HasPrefix(strings.ToLower(answer.Header.Get("Content-Type")), "application/jwt") {
		return s.signedUserinfo(ctx, string(bytes.TrimSpace(body)), client)
	}
	info, err := parseClaims(body)
	if err != nil {
		return nil, fmt.Errorf("%s did not return a JSON object", address)
	}
	return info, nil
}

// signedUserinfo reads the answer for a client that is registered with userinfo_signed_response_alg.
func (s *keySet) signedUserinfo(ctx context.Context, jwt, client string) (claims, error) {
	payload, _, err := s.verify(ctx, jwt)
	if err != nil {
		return nil, fmt.Errorf("verifying its signed answer: %w", err)
	}
	info, err := parseClaims(payload)
	if err != nil || info["iss"] != nil && info.name("iss") != s.issuer || info["aud"] != nil && !info.has("aud", client) {
		return nil, errors.New("its signed answer is malformed, or names another issuer or client")
	}
	return info, nil
}
