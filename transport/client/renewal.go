package client

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/conclave-vault/conclave/transport/kind"
)

// A program outlives its certificate, and a renewal replaces the files that LoadFiles has read. They are read again when the
// caller or a node is refused, which does not depend on clocks. A renewed certificate is also taken up before that, or the
// cluster would report the old one as still in use.

// lookEvery is how often calls look for a renewed certificate.
const lookEvery = 30 * time.Second

// caller is by what the nodes know this client, and it the nodes.
type caller struct {
	Config
	tls    credentials.TransportCredentials
	token  bearer       // nil: it has none
	looked atomic.Int64 // Unix time of the last look for a renewed certificate
}

func newCaller(cfg Config) (by *caller, err error) {
	by, shown := &caller{Config: cfg}, cfg
	by.looked.Store(time.Now().Unix())
	if cfg.APIToken != "" {
		if shown.Certificate, by.token, err = cfg.showToken(); err != nil {
			return nil, err
		}
	}
	config, err := shown.tlsConfig()
	if err != nil {
		return nil, err
	}
	by.tls = credentials.NewTLS(config)
	return by, nil
}

// source is where LoadFiles found certificates, and which.
type source struct {
	ca, cert, key string
	found         [][]byte
}

// certificates are the authority's, as PEM, and the caller's chain.
func (c Config) certificates() [][]byte {
	return append([][]byte{c.CACert}, c.Certificate.Certificate...)
}

// reload is an error unless the files have another token or other certificates.
func (c Config) reload() (Config, error) {
	next, err := c.reloadCertificates()
	if info, absent := os.Stat(c.tokenFile); absent == nil && info.Mode().IsRegular() && next.LoadToken(c.tokenFile) == nil && next.APIToken != c.APIToken {
		return next, nil
	}
	return next, err
}

// reloadCertificates reads the files of LoadFiles again. It is an error if there are none, if they hold what they held, or if they do not fit together, as between the replacement of one and of the next.
func (c Config) reloadCertificates() (Config, error) {
	if c.source == nil || !slices.EqualFunc(c.source.found, c.certificates(), bytes.Equal) { // the caller has chosen others since
		return c, fmt.Errorf("%w: not from files", ErrConfig)
	}
	for _, name := range []string{c.source.ca, c.source.cert, c.source.key} {
		if info, err := os.Stat(name); name != "" && (err != nil || !info.Mode().IsRegular()) { // a pipe has nothing more, and reading it may wait for ever
			return c, fmt.Errorf("%w: %s is no file", ErrConfig, name)
		}
	}
	next := c
	if err := next.LoadFiles(c.source.ca, c.source.cert, c.source.key); err != nil {
		return c, err
	}
	if slices.EqualFunc(c.certificates(), next.certificates(), bytes.Equal) {
		return c, fmt.Errorf("%w: the files are the same", ErrConfig)
	}
	return next, nil
}

// renewing makes a call, and makes it again if certificates were refused that have been replaced since.
func (c *Client) renewing(ctx context.Context, call func(by *caller) error) error {
	for {
		c.mu.Lock()
		by := c.caller
		c.mu.Unlock()
		if cfg, found := by.renewal(); found && c.replace(by, cfg, nil) {
			continue
		}
		err := call(by)
		if kind.Of(err) != kind.Unauthenticated || ctx.Err() != nil || !c.renewed(by) {
			return err
		}
	}
}

// renewed reports whether there are other certificates than those of a caller who was refused. If so, every connection is made anew; calls under way on the former ones are repeated.
func (c *Client) renewed(refused *caller) bool {
	cfg, err := refused.reload()
	return c.replace(refused, cfg, err)
}

// renewal returns the configuration with a later certificate of the same identity, if it is time to look and the files have one.
func (by *caller) renewal() (Config, bool) {
	old := by.Certificate.Leaf
	if by.source == nil || old == nil || by.token != nil {
		return Config{}, false
	}
	now := time.Now()
	last := by.looked.Load()
	if now.Sub(time.Unix(last, 0)).Abs() < lookEvery || !by.looked.CompareAndSwap(last, now.Unix()) {
		return Config{}, false
	}
	cfg, err := by.reloadCertificates()
	next := cfg.Certificate.Leaf
	if err != nil || next == nil || !next.NotAfter.After(old.NotAfter) || next.NotBefore.After(now) {
		return Config{}, false
	}
	sameURI := func(a, b *url.URL) bool { return a.String() == b.String() }
	return cfg, len(old.URIs) > 0 && slices.EqualFunc(old.URIs, next.URIs, sameURI)
}

// replace takes the result of reading a caller's files again, and reports whether the client now has another caller.
func (c *Client) replace(refused *caller, cfg Config, err error) bool {
	next := &caller{}
	if err == nil {
		next, err = newCaller(cfg)
	}
	c.mu.Lock()
	if c.caller != refused || err != nil || c.closed {
		defer c.mu.Unlock()
		return c.caller != refused // another call was refused, too, and was faster
	}
	former := c.endpoints
	c.caller, c.endpoints = next, nil
	for _, e := range former {
		anew, err := newEndpoint(e.address, next)
		if err != nil {
			continue // not with an address that was good before
		}
		anew.place = e.place
		anew.standing.silentAt.Store(e.standing.silentAt.Load())
		c.endpoints = append(c.endpoints, anew)
		if c.preferred == e {
			c.preferred = anew
		}
	}
	c.mu.Unlock()
	for _, e := range former {
		_ = e.close()
	}
	return true
}
