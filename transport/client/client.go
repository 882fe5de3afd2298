package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/kind"
)

// ErrClosed: the client was closed.
var ErrClosed = errors.New("client: closed")

// Client speaks to a cluster. It has a method for each call of the API, and it is a grpc.ClientConnInterface, so generated clients can be made over it.
type Client struct {
	cfg Config

	mu        sync.Mutex
	caller    *caller
	endpoints []*endpoint // in the order in which they are tried
	preferred *endpoint   // that answered last; nil: the first
	closed    bool

	distances  distances
	discovered atomic.Bool
	discoverAt atomic.Pointer[time.Time] // not before; nil: now
	seen       atomic.Uint64             // the highest index of a reply
	byKey      keyIndexes
}

var _ grpc.ClientConnInterface = (*Client)(nil)

// New checks cfg and makes a client. It connects to nobody yet. The caller closes it.
func New(cfg Config) (*Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	caller, err := newCaller(cfg)
	if err != nil {
		return nil, err
	}
	c := &Client{cfg: cfg, caller: caller, distances: newDistances()}
	if err := c.add(c.cfg.Addresses); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Close ends the connections. Calls under way fail.
func (c *Client) Close() error {
	c.mu.Lock()
	endpoints := c.endpoints
	c.endpoints, c.closed = nil, true
	c.mu.Unlock()
	c.distances.stop()
	c.distances.running.Wait()
	var errs []error
	for _, e := range endpoints {
		errs = append(errs, e.close())
	}
	return errors.Join(errs...)
}

// invoke is Invoke for who wants the reply.
func invoke[R any](ctx context.Context, c *Client, method string, in any, opts []grpc.CallOption) (*R, error) {
	reply := new(R)
	if err := c.Invoke(ctx, method, in, reply, opts...); err != nil {
		return nil, err
	}
	return reply, nil
}

// NewStream refuses: the failover of a stream needs an answer to what was already read. Watch and SaveBackup have one.
func (c *Client) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, kind.New(kind.Unsupported, "streams have no failover of their own; use Client.Watch or Client.SaveBackup", nil)
}

// CACert is Config.CACert: what the client verifies nodes by. It must not be modified.
func (c *Client) CACert() []byte { return c.cfg.CACert }

// add appends endpoints for the addresses that have none, up to the limit.
func (c *Client) add(addresses []string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClosed
	}
	for _, a := range addresses {
		if c.has(a) || len(c.endpoints) == maxAddresses {
			continue
		}
		e, err := newEndpoint(a, c.caller)
		if err != nil {
			return err
		}
		e.place = len(c.endpoints)
		c.loadSilence(e)
		c.endpoints = append(c.endpoints, e)
	}
	return nil
}

func (c *Client) has(address string) bool {
	for _, e := range c.endpoints {
		if e.address == address {
			return true
		}
	}
	return false
}

// order is the order of one round: the node that answered last, then the others as they were given, or, once they were measured, the near ones first.
// Silent nodes come last.
func (c *Client) order() []*endpoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	order := make([]*endpoint, 0, len(c.endpoints))
	if c.preferred != nil && !c.closed {
		order = append(order, c.preferred)
	}
	others := len(order)
	for _, e := range c.endpoints {
		if e != c.preferred {
			order = append(order, e)
		}
	}
	silentLast(order[others:])
	return order
}

// prefer remembers which node answered a round that began with first; nil forgets, so that the next round starts with the first address again. If another call or a
// measurement has chosen since, that holds: in a busy program there is always a call under way that would lead back.
func (c *Client) prefer(e, first *endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.preferred != nil && c.preferred != first || e != nil && !slices.Contains(c.endpoints, e) {
		return
	}
	if c.preferred != nil && e != c.preferred {
		c.distances.due = soon(measureSoon)
	}
	c.preferred = e
}
