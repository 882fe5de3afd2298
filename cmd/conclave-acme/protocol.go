package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"
	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/smallstep/certificates/acme"
	store "github.com/smallstep/certificates/acme/db/nosql"
	"github.com/smallstep/certificates/authority"
	"github.com/smallstep/certificates/authority/config"
	"github.com/smallstep/certificates/authority/provisioner"
	"github.com/smallstep/certificates/db"
	"github.com/smallstep/nosql"
	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// prefix is the first part of every path. The second is the template's name.
const prefix = "acme"

// renewalWindow is how long before expiry Debian's certbot renews by default, whatever the certificate's lifetime.
const renewalWindow = 30 * 24 * time.Hour

// newHandler puts the library together. Of step-ca's API only ACME is routed.
func newHandler(ca *remote, s settings, hosts acme.Client) (_ http.Handler, closeFile func(), err error) {
	life := ca.template.GetLife().AsDuration()
	if life <= renewalWindow {
		ca.log.Warn("clients that renew 30 days before expiry, such as Debian's certbot, will renew at every run: "+
			"give the template a longer --life, or configure the clients; see: conclave help acme", "template", s.template, "life", life)
	}
	step, err := authority.NewEmbedded(authority.WithConfig(&config.Config{
		DB: &db.Config{Type: nosql.BBoltDriver, DataSource: s.file},
		AuthorityConfig: &config.AuthConfig{Backdate: &provisioner.Duration{Duration: backdate}, Provisioners: provisioner.List{&provisioner.ACME{
			Type: "ACME", Name: s.template, Challenges: s.challenges, RequireEAB: s.keys != nil,
			Claims: &provisioner.Claims{
				MinTLSDur: &provisioner.Duration{Duration: min(life, time.Minute)}, DefaultTLSDur: &provisioner.Duration{Duration: life}, MaxTLSDur: &provisioner.Duration{Duration: ca.template.GetMaxLife().AsDuration()},
			},
		}}},
	}), authority.WithX509CAService(ca), authority.WithX509RootCerts(ca.root), authority.WithQuietInit())
	if err != nil {
		return nil, nil, fmt.Errorf("opening %s, which only one server can use at a time: %w", s.file, err)
	}
	closeFile = func() { _ = step.Shutdown() } // every write was synced
	kept, err := newRecords(step.GetDatabase().(nosql.DB), ca.template, s.keys, ca.log)
	if err != nil {
		closeFile()
		return nil, nil, fmt.Errorf("preparing %s: %w", s.file, err)
	}
	checker, links, routes := validator{hosts}, acme.NewLinker(s.name, prefix), chi.NewRouter()
	routes.Route("/"+prefix, route)
	return observe(ca.log, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		routes.ServeHTTP(w, r.WithContext(acme.NewContext(authority.NewContext(r.Context(), step), kept, checker, links, nil)))
	})), closeFile, nil
}

// What strangers can have the server keep. A client whose nonce was forgotten is told so, and tries again (RFC 8555 §6.5).
const (
	maxNonces         = 100_000
	recordsEachSecond = 1 // accounts, and names in orders
	recordsAtOnce     = 1000
	// All clients share the certificates that the cluster allows one identity, so one host must not use them up.
	maxHosts, ordersAtOnce = 100_000, 20
	orderEvery             = time.Hour
)

// records is the library's file, with limits.
type records struct {
	acme.DB
	file     nosql.DB // for our own tables
	template *vaultpb.Template
	keys     bindingKeys
	log      *slog.Logger
	nonces   *lru.Cache[acme.Nonce, struct{}]
	pace     *rate.Limiter
	hosts    *lru.Cache[string, *rate.Limiter] // of certificates
}

func newRecords(file nosql.DB, template *vaultpb.Template, keys bindingKeys, log *slog.Logger) (*records, error) {
	library, err := store.New(file)
	if err != nil {
		return nil, err
	}
	for _, table := range [][]byte{bindingsTable, datesTable} {
		if err := file.CreateTable(table); err != nil {
			return nil, err
		}
	}
	nonces, _ := lru.New[acme.Nonce, struct{}](maxNonces) // it refuses only a size below 1
	hosts, _ := lru.New[string, *rate.Limiter](maxHosts)
	return &records{
		DB: library, file: file, template: template, keys: keys, log: log,
		hosts: hosts, nonces: nonces, pace: rate.NewLimiter(recordsEachSecond, recordsAtOnce),
	}, nil
}

// CreateNonce implements acme.DB. The file would keep every nonce that nobody uses, for ever.
func (r *records) CreateNonce(context.Context) (acme.Nonce, error) {
	nonce := acme.Nonce(base64.RawURLEncoding.EncodeToString([]byte(rand.Text())))
	r.nonces.Add(nonce, struct{}{})
	return nonce, nil
}

// DeleteNonce implements acme.DB.
func (r *records) DeleteNonce(_ context.Context, nonce acme.Nonce) error {
	if !r.nonces.Remove(nonce) {
		return acme.NewError(acme.ErrorBadNonceType, "the nonce is not known")
	}
	return nil
}

func tooMany() error {
	return acme.NewDetailedError(acme.ErrorRateLimitedType, "too many accounts and orders; try again later")
}

// CreateAccount implements acme.DB.
func (r *records) CreateAccount(ctx context.Context, a *acme.Account) error {
	if !r.pace.Allow() {
		return tooMany()
	}
	return r.DB.CreateAccount(ctx, a)
}

// CreateChallenge implements acme.DB. CreateAuthorization stores the challenges, because only it knows whether the name is a wildcard.
func (r *records) CreateChallenge(context.Context, *acme.Challenge) error { return nil }

// CreateCertificate implements acme.DB. Only certificates count against a host, or a stranger's orders could lock it out.
func (r *records) CreateCertificate(ctx context.Context, c *acme.Certificate) error {
	hosts := slices.Clone(c.Leaf.DNSNames)
	for _, ip := range c.Leaf.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	for _, host := range hosts {
		r.hosts.ContainsOrAdd(host, rate.NewLimiter(rate.Every(orderEvery), ordersAtOnce))
		if pace, has := r.hosts.Get(host); has {
			pace.Reserve()
		}
	}
	return r.DB.CreateCertificate(ctx, c)
}

// CreateAuthorization implements acme.DB. Without an authorization the server does not connect to a host.
func (r *records) CreateAuthorization(ctx context.Context, a *acme.Authorization) error {
	name := a.Identifier.Value
	if a.Wildcard {
		name = "*." + name
	}
	switch {
	case !slices.ContainsFunc(r.template.GetNames(), func(pattern string) bool { return within(pattern, name) }):
		return acme.NewDetailedError(acme.ErrorRejectedIdentifierType, "the template does not allow %.253q", name)
	case a.Wildcard && !r.template.GetWildcards():
		return acme.NewDetailedError(acme.ErrorRejectedIdentifierType, "the template does not allow wildcards such as %.253q", name)
	case len(a.Challenges) == 0:
		return acme.NewDetailedError(acme.ErrorRejectedIdentifierType,
			"the server's --challenges cannot validate %.253q: a wildcard needs dns-01, and an IP address http-01 or tls-alpn-01", name)
	}
	if had, has := r.hosts.Get(strings.ToLower(name)); has && had.Tokens() < 1 || !r.pace.Allow() {
		return tooMany()
	}
	for _, c := range a.Challenges {
		if err := r.DB.CreateChallenge(ctx, c); err != nil {
			return err
		}
	}
	return r.DB.CreateAuthorization(ctx, a)
}

// hostName has a letter at the beginning of its last part, so no resolver reads it as an address.
var hostName = regexp.MustCompile(`^(\*\.)?([a-z0-9-]+\.)*[a-z][a-z0-9-]*$`)

// within reports whether a host is in the network of a pattern, or ends as the pattern does. That is coarser than the cluster's rule, which decides about the certificate.
func within(pattern, host string) bool {
	if address, err := netip.ParseAddr(host); err == nil {
		network, err := netip.ParsePrefix(strings.TrimPrefix(pattern, "ip:"))
		return err == nil && network.Contains(address.Unmap())
	}
	pattern, isHost := strings.CutPrefix(pattern, "dns:")
	host = strings.ToLower(host)
	open := strings.LastIndexAny(pattern, "*}")
	return isHost && hostName.MatchString(host) && (host == pattern || open >= 0 && strings.HasSuffix(host, pattern[open+1:]))
}
