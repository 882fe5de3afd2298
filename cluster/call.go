package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// leaderRetry is the pause before the same answer is asked for again.
	leaderRetry = 50 * time.Millisecond
	// callTimeout bounds a call whose context has no deadline.
	callTimeout = 30 * time.Second
)

var (
	errNoConnection = errors.New("no connection")
	errReplaced     = errors.New("the leader was replaced during the call")
)

// leaderWait is how long a caller waits for an election to end: 2 s in one site, where an election takes about a second. Across sites it
// stays below the 5 s after which a client gives up on a node, so that the client learns the reason.
func (n *Node) leaderWait() time.Duration { return min(4*n.timers().Heartbeat, 4*time.Second) }

// Call has the node's Handler answer. The error is ErrUnreachable if it did not, and a *RemoteError if the handler returned one.
func (n *Node) Call(ctx context.Context, to NodeID, kind string, payload []byte) ([]byte, error) {
	return n.call(ctx, to, &callRequest{Kind: kind, Payload: payload})
}

// CallLeader has the leader's Handler answer, wherever it is. It waits up to leaderWait for an election to end. A node that
// does not lead any more has not handled the call, so it is sent to the next one; a call that broke off is not sent again, and
// its error is ErrOutcomeUnknown.
func (n *Node) CallLeader(ctx context.Context, kind string, payload []byte) (reply []byte, err error) {
	err = n.onLeader(ctx, func(ctx context.Context, leader NodeID) error {
		reply, err = n.call(ctx, leader, &callRequest{Kind: kind, Payload: payload, LeaderOnly: true})
		return err
	})
	return reply, err
}

func (n *Node) call(ctx context.Context, to NodeID, req *callRequest) ([]byte, error) {
	if len(req.Payload) > MaxMessageBytes {
		return nil, fmt.Errorf("%w: call of %d bytes, at most %d", ErrTooLarge, len(req.Payload), MaxMessageBytes)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout+n.CommitTime())
	defer cancel()
	if _, err := n.running(); err != nil {
		return nil, err
	}
	if to != n.cfg.ID {
		return ask[[]byte](ctx, n, n.bulk, to, methodCall, req)
	}
	reply, err := n.handle(ctx, to, req)
	if err != nil {
		return nil, err
	}
	return reply.result()
}

// handle runs the Handler for a caller on this node or another.
func (n *Node) handle(ctx context.Context, from NodeID, req *callRequest) (*answer[[]byte], error) {
	if req.LeaderOnly && !n.IsLeader() {
		return answered[[]byte](ctx, nil, ErrNotLeader)
	}
	payload, err := n.cfg.Handler(ctx, from, req.Kind, req.Payload)
	if err == nil && len(payload) > MaxMessageBytes {
		err = ErrTooLarge
	}
	return answered(ctx, payload, err)
}

// rpcError translates what gRPC says of a request that was sent.
func rpcError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, context.Cause(ctx))
	}
	switch status.Code(err) {
	case codes.PermissionDenied:
		if saysRemoved(status.Convert(err)) {
			return ErrRemoved
		}
		return fmt.Errorf("%w: %s", ErrNotMember, status.Convert(err).Message())
	case codes.ResourceExhausted:
		return fmt.Errorf("%w: %s", ErrTooLarge, status.Convert(err).Message())
	case codes.DeadlineExceeded:
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, context.DeadlineExceeded)
	default:
		return fmt.Errorf("%w: %w: %s", ErrUnreachable, ErrOutcomeUnknown, status.Convert(err).Message())
	}
}

// whileLeads runs do with a context that ends some time after another leader has become known: one that was paused or cut off
// would keep its callers waiting until their deadline. The time lets a leader that only handed over finish its answer.
// A lost leader gets no such time.
func (n *Node) whileLeads(ctx context.Context, leader NodeID, do func(context.Context) error) error {
	if leader == n.cfg.ID {
		return do(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() {
		for {
			changed := n.leadership.Wait()
			if now, known := n.Leader(); known && now != leader {
				if n.links.isUnreachable(leader) || pause(ctx, n.timers().Heartbeat) {
					cancel(errReplaced)
				}
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	})
	return do(ctx)
}

// onLeader runs do with the believed leader until it is answered by one that leads. do must be safe to repeat after
// ErrNotLeader and after ErrUnreachable without ErrOutcomeUnknown.
func (n *Node) onLeader(ctx context.Context, do func(context.Context, NodeID) error) error {
	limit := time.After(n.leaderWait())
	err := ErrNoLeader
	for {
		changed := n.leadership.Wait()
		if leader, known := n.Leader(); known {
			err = n.whileLeads(ctx, leader, func(ctx context.Context) error { return do(ctx, leader) })
			if !elsewhere(err) {
				return err
			}
		}
		select {
		case <-changed:
		case <-time.After(leaderRetry):
		case <-limit:
			return noLeader(err)
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrNoLeader, ctx.Err())
		case <-n.stopped:
			return ErrStopped
		}
	}
}

// elsewhere reports that nothing was done and that another node may lead by now.
func elsewhere(err error) bool {
	unsent := errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrOutcomeUnknown)
	return errors.Is(err, ErrNotLeader) || errors.Is(err, ErrUnknownNode) || unsent
}

func noLeader(last error) error {
	if errors.Is(last, ErrNoLeader) {
		return last
	}
	return fmt.Errorf("%w: %w", ErrNoLeader, last)
}
