package oidc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// DefaultLife of a session is a working day.
	DefaultLife = 8 * time.Hour
	// maxToken has room for some hundred groups.
	maxToken = 32 << 10
)

// Nonce binds an ID token to the session with a hash, so that whoever sees the token gets no other session with it.
func Nonce(session [32]byte) string { return noncePrefix + hex.EncodeToString(session[:]) }

const noncePrefix = "conclave-"

// Logins opens sessions at one node.
type Logins struct {
	plane   *control.Plane
	secrets identity.Secrets

	mu   sync.Mutex
	keys map[string]*keySet // by provider
}

// NewLogins starts nothing.
func NewLogins(plane *control.Plane, secrets identity.Secrets) *Logins {
	return &Logins{plane: plane, secrets: secrets, keys: map[string]*keySet{}}
}

func (l *Logins) newKeySet(a *fsm.ForeignAuthority) (*keySet, error) {
	client, err := HTTPClient(a.Certificates)
	if err != nil {
		return nil, err
	}
	p := a.Provider
	set := &keySet{
		issuer: p.Issuer, address: p.JWKSURL, fixed: len(p.JWKS) > 0, client: client, since: a.Since, now: l.plane.Elapsed,
		turn: semaphore.NewWeighted(1), tried: l.plane.Elapsed() - askEvery, relay: relay{room: semaphore.NewWeighted(maxRelayed)},
		log: l.plane.Logger,
	}
	if len(p.DiscoveryToken) > 0 {
		set.bearer = func(ctx context.Context) ([]byte, error) {
			return l.secrets.Open(ctx, discoveryToken.of(a.Name), p.DiscoveryToken)
		}
	}
	if set.fixed {
		set.keys, err = keysOfSet(p.JWKS)
	}
	return set, err
}

func (l *Logins) keysOf(s *fsm.State, a *fsm.ForeignAuthority) (set *keySet, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.keys, func(name string, _ *keySet) bool { return s.Foreign().Authority(name) == nil })
	if set = l.keys[a.Name]; set == nil || set.since != a.Since {
		if set, err = l.newKeySet(a); err == nil {
			l.keys[a.Name] = set
		}
	}
	return set, err
}

// Provider finds one by name, or the only one. Anybody may ask: its address and client id are what he needs to log in.
func (l *Logins) Provider(ctx context.Context, name string) (*fsm.ForeignAuthority, *fsm.State, error) {
	policy.Note(ctx, fsm.ReadProvider)
	s, err := l.plane.Current(ctx)
	if err != nil {
		return nil, nil, err
	}
	all := slices.DeleteFunc(s.Foreign().Authorities(), func(a fsm.ForeignAuthority) bool { return a.Provider == nil || name != "" && a.Name != name })
	switch len(all) {
	case 0:
		return nil, nil, fmt.Errorf("%w: the cluster has no such provider; an administrator can add one with: conclave provider add",
			guard.ErrNotFound)
	case 1:
		return &all[0], s, nil
	}
	return nil, nil, fmt.Errorf("%w: the cluster has several providers; name yours: conclave login NAME", control.ErrInvalid)
}

// Session is the result of a login.
type Session struct {
	fsm.Certificate
	Index    uint64
	Warnings []string // for whoever has logged in
}

// Tokens are what a provider has issued for one login.
type Tokens struct {
	JWT    string
	Access string // for the userinfo endpoint; optional. If the provider has a client secret, it is as Relay returned it.
}

// Login is LoginWith for a JWT alone.
func (l *Logins) Login(ctx context.Context, provider, token string, secret [32]byte) (Session, error) {
	return l.LoginWith(ctx, provider, Tokens{JWT: token}, secret)
}

// LoginWith verifies a provider's token and opens the session whose secret has a hash. policy.ErrUnauthenticated says why a token is
// refused, and never quotes it.
func (l *Logins) LoginWith(ctx context.Context, provider string, given Tokens, secret [32]byte) (Session, error) {
	policy.Note(ctx, fsm.ActionOf(fsm.OpenSession{}))
	if max(len(given.JWT), len(given.Access)) > maxToken {
		return Session{}, fmt.Errorf("%w: a provider's token may have at most %d bytes", control.ErrInvalid, maxToken)
	}
	a, s, err := l.Provider(ctx, provider)
	if err != nil {
		return Session{}, err
	}
	said, signer, err := l.verify(ctx, s, a, given, secret)
	if err != nil {
		return Session{}, refusedToken(a, err)
	}
	unasked, err := l.addUserinfo(ctx, s, a, said, given)
	if err != nil {
		return Session{}, refusedToken(a, err)
	}
	open, err := said.session(a.Provider)
	if err != nil {
		return Session{}, refusedToken(a, err)
	}
	open.Provider, open.Key, open.Session.Vouched, open.Session.Signer = a.Name, secret, a.Since, signer
	warnings, err := said.addGroups(s, a, &open)
	if err != nil {
		return Session{}, refusedToken(a, err)
	}
	// Users log in at every feature level, and at level 1 Apply refuses only the spelling that was denied.
	if d, denied := a.DeniesAlike(open.Name); denied && d.Identity != open.Name && s.FeatureLevel() < fsm.ForeignNamesLevel {
		return Session{}, fmt.Errorf("%w: %s/%s was denied at index %d; ask an administrator",
			policy.ErrDenied, a.Name, d.Identity, d.Index)
	}
	if err := l.plane.Tell(ctx, open); err != nil {
		return Session{}, err
	}
	s = l.plane.State()
	session := s.CertificateRecord(open.Serial())
	if session == nil {
		return Session{}, fmt.Errorf("%w: the session has already expired or was revoked", policy.ErrUnauthenticated)
	}
	return Session{*session, s.Applied(), slices.Concat(unasked, warnings, said.advice(s, a, open, fsm.Who(session.Name)))}, nil
}

func refusedToken(a *fsm.ForeignAuthority, err error) error {
	if _, ours := errors.AsType[*undecryptable](err); ours || errors.Is(err, ErrProvider) || errors.Is(err, ErrUserinfo) {
		return err
	}
	return fmt.Errorf("%w: the token of provider %s: %.400s", policy.ErrUnauthenticated, a.Name, strings.TrimPrefix(err.Error(), "oidc: "))
}

// verify returns the claims of a token that is good for this login, and which of the provider's keys has signed it.
func (l *Logins) verify(
	ctx context.Context, s *fsm.State, a *fsm.ForeignAuthority, given Tokens, secret [32]byte,
) (_ claims, signer fsm.Fingerprint, _ error) {
	keys, err := l.keysOf(s, a)
	if err != nil {
		return nil, signer, err
	}
	payload, signer, err := keys.verify(ctx, given.JWT) // here, because go-oidc would hide that the provider is away
	if err != nil {
		return nil, signer, err
	}
	config := &oidc.Config{ClientID: a.Provider.Audience, Now: func() time.Time { now, _ := l.plane.Clock.Known(); return now }}
	for _, algorithm := range algorithms {
		config.SupportedSigningAlgs = append(config.SupportedSigningAlgs, string(algorithm))
	}
	verified, err := oidc.NewVerifier(a.Provider.Issuer, signed(payload), config).Verify(ctx, given.JWT)
	if err != nil {
		return nil, signer, err
	}
	if strings.HasPrefix(verified.Nonce, noncePrefix) && verified.Nonce != Nonce(secret) {
		return nil, signer, errors.New("it was issued for another login")
	}
	// An access token of another client could bring other claims of the same user. A relayed one is bound by its encryption.
	direct := a.Provider.Userinfo && given.Access != "" && len(a.Provider.ClientSecret) == 0
	if direct && verified.AccessTokenHash != "" && verified.VerifyAccessToken(given.Access) != nil {
		return nil, signer, errors.New("it was issued with another access token, as its claim at_hash shows")
	}
	said, err := parseClaims(payload)
	if said[fsm.ClusterClaim] == s.Cluster().ID { // else one person would be two, approve his own requests, and outlast his revocation
		return nil, signer, errors.New("this cluster issued it, and does not accept its own tokens for a login")
	}
	return said, signer, err
}

// signed is the payload of a token whose signature was verified.
type signed []byte

// VerifySignature implements oidc.KeySet.
func (s signed) VerifySignature(context.Context, string) ([]byte, error) { return s, nil }
