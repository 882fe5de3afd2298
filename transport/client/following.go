package client

import (
	"context"
	"crypto"
	"sync"
	"time"
)

// followWithin is how long a [Following] keeps a signer before it asks for the primary version again.
const followWithin = 10 * time.Second

// Following gives a long-running program signers that follow a key's primary version. It is safe for concurrent use.
//
// Each signer stays with one version, so that its public key or key id always fits its signature. Call [Following.Current] for
// each token or certificate.
type Following[S comparable] struct {
	fetch func() (S, error)

	mu      sync.Mutex
	signer  S
	fetched time.Time
}

// FollowSigner is [Client.Signer] for a key that rotates. It calls no node until the first [Following.Current].
func (c *Client) FollowSigner(ctx context.Context, key string) *Following[crypto.Signer] {
	return &Following[crypto.Signer]{fetch: func() (crypto.Signer, error) { return c.Signer(ctx, key) }}
}

// FollowJWTSigner is [Client.JWTSigner] for a key that rotates. It calls no node until the first [Following.Current].
func (c *Client) FollowJWTSigner(ctx context.Context, key, alg string) *Following[*JWTSigner] {
	return &Following[*JWTSigner]{fetch: func() (*JWTSigner, error) { return c.JWTSigner(ctx, key, alg) }}
}

// Current returns a signer for the version that was primary at most 10 seconds ago.
func (f *Following[S]) Current() (S, error) {
	f.mu.Lock()
	signer := f.signer
	fresh := time.Since(f.fetched) < followWithin
	f.mu.Unlock()
	if fresh {
		return signer, nil
	}
	asked := time.Now()
	signer, err := f.fetch() // without the lock, or callers would wait for each other's timeouts
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil && asked.After(f.fetched) {
		f.signer = signer
		f.fetched = asked
	}
	return signer, err
}
