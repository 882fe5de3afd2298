package control

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

const (
	// assumedRoundTrip is the longest between two sites that is supported. It stands in until a node across sites has measured any.
	assumedRoundTrip = 400 * time.Millisecond
	// maxRoundTrip is that of two such links through a relay. A node that answers more slowly must not stretch every wait.
	maxRoundTrip = 2 * assumedRoundTrip
	// ConnectTrips is the number of round trips of a call that must connect first: TCP, TLS, and the call itself.
	ConnectTrips = 3
	// While a node does slow work, it is asked for a sign of life after each alivePause, and has aliveTime to give it. A stopped node thus
	// costs 15 s, which leaves half of a client's default time for the next node.
	alivePause, aliveTime = 5 * time.Second, 10 * time.Second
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

// AskPatiently is Ask for work that may take long on a healthy node. It waits as long as the node answers other calls.
func AskPatiently[A any](ctx context.Context, p *Plane, to fsm.NodeID, kind string, question any) (A, error) {
	asking, stop := context.WithCancel(ctx)
	var silence error
	var watcher sync.WaitGroup
	watcher.Go(func() {
		defer stop()
		silence = p.awaitSilence(asking, to)
	})
	a, err := Ask[A](asking, p, to, kind, question)
	stop()
	watcher.Wait()
	if err != nil && silence != nil {
		return a, fmt.Errorf("%w: it has stopped answering: %s", ErrUnavailable, silence.Error())
	}
	return a, err
}

// awaitSilence returns why a node has not answered, or nil if ctx ends first.
func (p *Plane) awaitSilence(ctx context.Context, node fsm.NodeID) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(alivePause):
		}
		bounded, cancel := context.WithTimeout(ctx, aliveTime)
		_, err := Ask[clockReading](bounded, p, node, kindClock, struct{}{})
		cancel()
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
}
