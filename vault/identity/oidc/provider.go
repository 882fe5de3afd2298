package oidc

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/control"
)

const (
	// freshKeys is how long a key that the provider has withdrawn is still believed, while the provider answers.
	freshKeys = 5 * time.Minute
	// staleKeys is the same while it does not: logins go on through a short outage, and whoever cuts a node off from it gains no more than this.
	staleKeys = time.Hour
	// askEvery bounds how often strangers can make a node ask, with tokens of keys that it does not know.
	askEvery = 2 * time.Second
	// askTimeout is shorter than a client waits for one node.
	askTimeout = 3 * time.Second
	// maxAnswer of a provider, in bytes.
	maxAnswer = 1 << 20
)

// ErrProvider: the provider does not answer, or not as one.
var ErrProvider = control.NodeError("the provider's keys cannot be fetched")

// ErrRelay is the same for a request that a node sends on behalf of a login.
var ErrRelay = control.NodeError("the node cannot relay the login")

// algorithms have public keys. A provider's HMAC secret is known to its clients too.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// HTTPClient speaks HTTPS only, to servers that these certificates (DER) vouch for; without any, the system's.
func HTTPClient(certificates [][]byte) (*http.Client, error) {
	var roots *x509.CertPool
	for _, der := range certificates {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("a certificate of the provider cannot be read: %w", err)
		}
		if roots == nil {
			roots = x509.NewCertPool()
		}
		roots.AddCert(c)
	}
	return &http.Client{Transport: bounded{&http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, DisableKeepAlives: true,
	}}}, nil
}

// bounded refuses plain HTTP, also after a redirect, and cuts long answers.
type bounded struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" {
		return nil, errors.New("a provider must be reached over https")
	}
	answer, err := b.next.RoundTrip(r)
	if err == nil {
		answer.Body = http.MaxBytesReader(nil, answer.Body, maxAnswer)
	}
	return answer, err
}

// keySet is what one node knows of one provider's keys. go-oidc's own never forgets a key until it meets an unknown one, and asks again for each of those.
type keySet struct {
	issuer  string
	address string                                // of the keys; empty: discovery names it
	fixed   bool                                  // the keys are the administrator's, and never fetched
	bearer  func(context.Context) ([]byte, error) // the token to fetch with; nil: none
	client  *http.Client
	log     *slog.Logger
	since   uint64               // of the rule that it was made for
	now     func() time.Duration // a clock that nobody sets

	turn           *semaphore.Weighted
	keys           []jose.JSONWebKey
	fetched, tried time.Duration
	failed         error // of the last try
	triedEver      bool

	skipped atomic.Pointer[[]skippedKey] // in the last answer

	relay relay
}

// verify returns the payload of a token, and which of the provider's keys has signed it.
func (s *keySet) verify(ctx context.Context, token string) (payload []byte, signer fsm.Fingerprint, err error) {
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return nil, signer, err
	}
	id := signed.Signatures[0].Header.KeyID
	for _, again := range []bool{false, true} { // an unknown key may be a new one
		keys, err := s.current(ctx, again)
		if err != nil {
			return nil, signer, err
		}
		for _, key := range keys {
			if id != "" && key.KeyID != "" && key.KeyID != id {
				continue
			}
			if payload, err := signed.Verify(key); err == nil {
				spki, err := x509.MarshalPKIXPublicKey(key.Key)
				return payload, sha256.Sum256(spki), err
			}
		}
	}
	for _, key := range s.skippedKeys() {
		if id == "" || key.id == "" || key.id == id {
			return nil, signer, fmt.Errorf("it is not signed by any of the provider's keys that can be used; %s", key.text)
		}
	}
	if s.fixed {
		return nil, signer, errors.New("it is not signed by any of the provider's keys, which are fixed: " +
			"if the provider has a new key, an administrator must repeat conclave provider add --jwks-file")
	}
	return nil, signer, errors.New("it is not signed by any of the provider's keys")
}

// current returns the keys, and fetches them first if they are old or again is set. A try that comes too soon waits, so a token of a new key is not refused.
func (s *keySet) current(ctx context.Context, again bool) ([]jose.JSONWebKey, error) {
	if s.fixed {
		return s.keys, nil
	}
	arrived := s.now()
	if err := s.turn.Acquire(ctx, 1); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrProvider, err)
	}
	defer s.turn.Release(1)
	old := s.keys == nil || arrived-s.fetched > freshKeys
	if answered := s.triedEver && s.tried > arrived; !answered && (again || old && (s.failed == nil || arrived-s.tried > askEvery)) {
		select {
		case <-time.After(min(askEvery, s.tried+askEvery-s.now())):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ErrProvider, ctx.Err())
		}
		keys, err := s.fetch(ctx)
		if s.tried, s.triedEver, s.failed = s.now(), true, err; err == nil {
			s.keys, s.fetched = keys, s.tried
		}
	}
	if s.failed != nil && (again || s.keys == nil || s.now()-s.fetched > staleKeys) {
		return nil, s.failed
	}
	return s.keys, nil
}

func (s *keySet) fetch(ctx context.Context) (keys []jose.JSONWebKey, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTimeout) // others wait for this answer, too
	defer cancel()
	var found struct {
		Keys string `json:"jwks_uri"`
	}
	if found.Keys = s.address; s.address == "" {
		err = s.discover(ctx, &found)
	}
	var set struct{ Keys []json.RawMessage }
	if err == nil {
		err = s.get(ctx, found.Keys, &set)
	}
	if err == nil && set.Keys == nil && s.address != "" {
		err = fmt.Errorf("%s is not a JSON Web Key Set", s.address)
	}
	if err != nil {
		return nil, fmt.Errorf("%w from %s: %.400s", ErrProvider, s.issuer, err.Error())
	}
	keys, skipped := signingKeys(set.Keys)
	s.noteSkipped(skipped)
	if len(keys) == 0 {
		return []jose.JSONWebKey{}, nil // it has withdrawn all
	}
	return keys, nil
}

// discover decodes the provider's metadata (OpenID Connect Discovery §3) into any struct. go-oidc cannot send a token with that request.
func (s *keySet) discover(ctx context.Context, into any) error {
	var metadata json.RawMessage
	if err := s.get(ctx, strings.TrimSuffix(s.issuer, "/")+"/.well-known/openid-configuration", &metadata); err != nil {
		return err
	}
	var found struct{ Issuer string }
	if err := cmp.Or(json.Unmarshal(metadata, &found), json.Unmarshal(metadata, into)); err != nil {
		return fmt.Errorf("reading its discovery document: %w", textfile.JSONError(err))
	}
	if found.Issuer != s.issuer { // §4.3
		return fmt.Errorf("discovery names the issuer %.200q: --issuer must be exactly the iss claim of the tokens, "+
			"and --jwks-url gives another address for the keys", found.Issuer)
	}
	return nil
}

func (s *keySet) get(ctx context.Context, address string, into any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Accept", "application/json, application/jwk-set+json")
	if s.bearer != nil {
		token, err := s.bearer(ctx)
		if err != nil {
			return fmt.Errorf("decrypting the discovery token: %w", err)
		}
		request.Header.Set("Authorization", "Bearer "+string(token)) // net/http drops it on a redirect to another host
		clear(token)
	}
	answer, err := s.client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusUnauthorized || answer.StatusCode == http.StatusForbidden {
		return fmt.Errorf("%s returned %s; give conclave provider add a valid --discovery-token-file, or the keys with --jwks-file",
			address, answer.Status)
	}
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returned %s", address, answer.Status)
	}
	if err := json.NewDecoder(answer.Body).Decode(into); err != nil {
		return fmt.Errorf("reading %s: %w", address, err)
	}
	return nil
}
