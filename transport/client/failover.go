package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// firstPause and maxPause bound the pauses between rounds: short enough that a new leader (elected in about a second) is
	// found quickly, long enough that many waiting clients do not keep it from being elected.
	firstPause = 50 * time.Millisecond
	maxPause   = time.Second
	// maxWriteLimitWait is the longest wait for the limit on writes, in seconds, through which a call keeps trying. The caller decides about
	// a longer one, because each attempt adds an entry to the cluster's log, and the request id could expire meanwhile.
	maxWriteLimitWait = 5
	// slowCall is after what time the logger hears that a call has no answer: a person who sees nothing happen believes that the program hangs.
	slowCall = 2 * time.Second
	// discoverTime is the longest that an answer waits for the list of nodes, and discoverPause how long no other does after that: the list needs a leader, and some calls do not.
	discoverTime, discoverPause = time.Second, 30 * time.Second
)

// Invoke makes one unary call with failover; it is what every typed method and generated client runs on. If ctx has no deadline
// Config.Timeout bounds it. args is not changed: an empty request_id is filled in a copy, and a request for a certificate is signed.
//
// The error is that of the node that decided. If none did before the context ended, it is of the most informative kind that was
// seen, and names every node; for a write its metadata hold the request id under which the call can be repeated. If ctx was cancelled,
// the error is context.Canceled as well.
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.cfg.Timeout)
		defer cancel()
	}
	request, id := withRequestID(args)
	wants := c.demand(ctx, method, request)
	err := c.renewing(ctx, func(by *caller) error {
		signed, err := by.warranted(request, id)
		if err != nil {
			return err
		}
		return c.rounds(ctx, newSightings(id), periodsFor(method, request), func(ctx context.Context, e *endpoint) error {
			return e.call(ctx, method, wants, signed, reply, opts)
		})
	})
	if c.wentBack(ctx, err) {
		return c.Invoke(ctx, method, request, reply, opts...)
	}
	c.saw(request, reply, err)
	if err == nil {
		c.discover(ctx)
		c.lookAround()
	}
	return err
}

type attempt func(ctx context.Context, e *endpoint) error

// rounds tries the nodes in turn until one decides, nothing can get better by waiting, or ctx ends.
func (c *Client) rounds(ctx context.Context, seen *sightings, periods int, try attempt) error {
	var heard atomic.Value // what the nodes said in the latest round; before it, who is asked
	if c.cfg.Logger.Enabled(ctx, slog.LevelInfo) {
		heard.Store(strings.Join(c.cfg.Addresses, ", "))
		defer whenSlow(ctx, func() { c.cfg.Logger.InfoContext(ctx, "no answer yet", "why", heard.Load()) })()
	}
	tooLong := c.tooLong(ctx)
	observed := func(ctx context.Context, e *endpoint) error {
		return c.observe(e, tooLong, func() error { return try(ctx, e) })
	}
	period := c.cfg.AttemptTimeout
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		order := c.order()
		if len(order) == 0 {
			return ErrClosed
		}
		began := time.Now()
		for _, e := range order {
			decided, err := c.try(ctx, e, len(order) > 1, period, periods, observed)
			if decided {
				c.prefer(e, order[0])
				return err
			}
			c.cfg.Logger.DebugContext(ctx, "node passed over", "addr", e.address, "err", err)
			seen.add(ctx, e.address, err)
		}
		// If several nodes ran out of time on a write, the cluster's disks may be slow, and no such attempt could succeed.
		if seen.requestID != "" && time.Since(began) > period*3/2 {
			period = min(2*period, 8*c.cfg.AttemptTimeout)
		}
		heard.Store(seen.err().Error())
		c.prefer(nil, order[0])
		if !seen.hopeful() || !wait(ctx, pause) {
			if errors.Is(ctx.Err(), context.Canceled) {
				return cancelled{seen.err()}
			}
			return seen.err()
		}
	}
}

// whenSlow calls notice after slowCall, unless ctx ends by then. When stop returns, notice has finished or will not be called, so its
// output cannot land in what the caller prints next.
func whenSlow(ctx context.Context, notice func()) (stop func()) {
	if deadline, bounded := ctx.Deadline(); bounded && time.Until(deadline) <= slowCall {
		return func() {}
	}
	done := make(chan struct{})
	timer := time.AfterFunc(slowCall, func() {
		defer close(done)
		notice()
	})
	return func() {
		if !timer.Stop() {
			<-done
		}
	}
}

// try makes one attempt and says whether its outcome is the answer to the call. With other nodes to go to, the attempt has
// a deadline of its own: a node that was stopped keeps its connections open and answers nothing.
func (c *Client) try(
	ctx context.Context, e *endpoint, others bool, period time.Duration, periods int, try attempt,
) (bool, error) {
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	bounded := ctx
	if others {
		var cancel context.CancelFunc
		bounded, cancel = e.patience(ctx, period, periods)
		defer cancel()
	}
	err := try(bounded, e)
	if kind.Of(err) == kind.Deadline && ended(bounded) != nil && ended(ctx) == nil {
		return false, kind.New(kind.Unavailable, fmt.Sprintf("no answer within %v", period), nil)
	}
	return !another(e, err), err
}

// another reports whether another node may answer better than with err. A refusal of our own certificate is not among them:
// a node asks the leader before it refuses one. That we refused the server's certificate is: the next address may be a node.
func another(e *endpoint, err error) bool {
	switch kind.Of(err) {
	case kind.Unavailable:
		return !kind.AwaitsRaise(err)
	case kind.Sealed, kind.Uninitialised, kind.Deadline:
		return true
	case kind.BarrierPending:
		return kind.Metadata(err)[kind.MetaUntil] == "" // that may be tomorrow
	case kind.Unauthenticated:
		return e.impostor()
	}
	return busy(err)
}

// busy reports whether a node refused because it has too much to do right now, or because of a limit on writes that is about to pass.
func busy(err error) bool {
	if kind.Of(err) != kind.Limit {
		return false
	}
	meta := kind.Metadata(err)
	seconds, unstated := strconv.Atoi(meta[kind.MetaRetryAfter])
	return unstated == nil && (meta[kind.MetaCause] != kind.CauseWriteLimit || seconds <= maxWriteLimitWait)
}

// ended is ctx.Err, but goes by the clock as gRPC does: a call can end at its deadline before the context's timer has fired.
func ended(ctx context.Context) error {
	if deadline, has := ctx.Deadline(); has && ctx.Err() == nil && !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// wait pauses for d, a third more or less so that clients do not come in step; false if ctx ends first.
func wait(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d*2/3 + rand.N(d*2/3))
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// discover asks, once, where the other nodes are. It is a convenience: if it fails, the given addresses remain, and a
// caller who may not list nodes is not asked to.
func (c *Client) discover(ctx context.Context) {
	if later := c.discoverAt.Load(); !c.cfg.Discover || later != nil && time.Now().Before(*later) || !c.discovered.CompareAndSwap(false, true) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, discoverTime)
	defer cancel()
	nodes, err := c.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	if err != nil {
		if k := kind.Of(err); k == kind.Unavailable || k == kind.Deadline {
			c.discoverAt.Store(new(time.Now().Add(discoverPause)))
		}
		c.discovered.Store(kind.Of(err) == kind.Denied)
		c.cfg.Logger.DebugContext(ctx, "nodes not discovered", "err", err)
		return
	}
	for _, n := range nodes.GetItems() {
		if checkAddress(n.GetAddr()) != nil {
			continue // a node that listens nowhere yet
		}
		if err := c.add([]string{n.GetAddr()}); err != nil {
			c.cfg.Logger.DebugContext(ctx, "discovered node not added", "addr", n.GetAddr(), "err", err)
		}
	}
}
