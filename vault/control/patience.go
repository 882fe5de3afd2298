package control

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/vault/health/topology"
)

const (
	// assumedRoundTrip is the longest between two sites that is supported. It stands in until a node across sites has measured any.
	assumedRoundTrip = 400 * time.Millisecond
	// maxRoundTrip is that of two such links through a relay. A node that answers more slowly must not stretch every wait.
	maxRoundTrip = 2 * assumedRoundTrip
	// ConnectTrips is the number of round trips of a call that must connect first: TCP, TLS, and the call itself.
	ConnectTrips = 3
)

// Patience returns how long to wait for work that takes at most base within one datacenter, and crosses the network trips times.
func (p *Plane) Patience(base time.Duration, trips int) time.Duration {
	view := p.Network()
	roundTrip := view.Longest()
	if roundTrip == 0 && view.AcrossSites {
		roundTrip = assumedRoundTrip
	}
	if slices.ContainsFunc(view.Links, topology.Link.Relayed) {
		roundTrip *= 2
	}
	return base + time.Duration(trips)*min(roundTrip, maxRoundTrip)
}

// WithWriteTimeout bounds work that waits for a commit, and takes at most base on healthy disks.
func (p *Plane) WithWriteTimeout(ctx context.Context, base time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, base+p.CommitTime())
}

// AskTimeout bounds the wait for one other node: a status must come quickly when something is wrong. It stays below the 5 s after
// which a client tries the next node.
func (p *Plane) AskTimeout() time.Duration { return p.Patience(2*time.Second, ConnectTrips) }
