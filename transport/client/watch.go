package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxSilence is how long a watch hears nothing before it goes to another node: the server says at least every five seconds how far it is.
const maxSilence = 15 * time.Second

// lateWord is the silence after which a watch that ends does not count as watching: its node may hang, and events be missing.
const lateWord = 7 * time.Second

func silence(d time.Duration) error {
	return kind.New(kind.Unavailable, fmt.Sprintf("no word within %v", d), nil)
}

// Watch yields the events of the lifecycle log as they are applied, from where query says, in order, none twice and none left out, across
// ends of streams and losses of nodes. A reply without events tells only how far it is: its next_leaf, given as from_leaf to another Watch,
// goes on there. It ends with the first error that another node or another try cannot mend, or when no node has answered for Config.Timeout,
// or with ctx. At the deadline of ctx the error is that of ctx only if it was watching; without a node it says why there was none.
//
//	for reply, err := range c.Watch(ctx, &vaultpb.WatchRequest{Prefix: "key/payments/"}) { … }
func (c *Client) Watch(ctx context.Context, query *vaultpb.WatchRequest) iter.Seq2[*vaultpb.WatchReply, error] {
	return func(yield func(*vaultpb.WatchReply, error) bool) {
		w := &watch{client: c, query: proto.CloneOf(query), yield: yield}
		if err := c.renewing(ctx, func(*caller) error { return w.run(ctx) }); err != nil && !w.stopped {
			yield(nil, err)
		}
	}
}

// watch is one Watch under way.
type watch struct {
	client  *Client
	query   *vaultpb.WatchRequest
	yield   func(*vaultpb.WatchReply, error) bool
	stopped bool // the caller has enough
	heard   time.Time
}

func (w *watch) run(ctx context.Context) error {
	seen, watching := newSightings(""), false // watching: the last node that had the time has answered
	w.heard = time.Now()
	tooLong := w.client.tooLong(ctx)
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		order := w.client.order()
		if len(order) == 0 {
			return ErrClosed
		}
		for _, e := range order {
			before := w.heard
			err := w.client.observe(e, tooLong, func() error { return w.stream(ctx, e) })
			switch {
			case w.stopped:
				return nil
			case ended(ctx) == nil && err != nil && !another(e, err):
				return err
			case w.heard != before: // it answered: what other nodes said before is history
				w.client.prefer(e, order[0])
				seen, pause, watching = newSightings(""), firstPause, true
			case ended(ctx) == nil:
				watching = false
			}
			if quiet := time.Since(w.heard); watching && quiet > lateWord {
				watching, err = false, silence(quiet.Round(time.Second))
			}
			seen.add(ctx, e.address, cmp.Or(err, errStreamEnded))
			if ended(ctx) != nil {
				break
			}
		}
		if ended(ctx) == nil && time.Since(w.heard) > w.client.cfg.Timeout && !watching {
			return seen.err()
		}
		if ended(ctx) != nil || !wait(ctx, pause) {
			if err := ended(ctx); watching || errors.Is(err, context.Canceled) {
				return err
			}
			return seen.err()
		}
	}
}

var errStreamEnded = kind.New(kind.Unavailable, "the node ended the stream", nil)

// stream reads one stream of one node to its end; nil if the node ended it in good order.
func (w *watch) stream(ctx context.Context, e *endpoint) error {
	ctx, cancel := context.WithCancelCause(w.client.demanding(ctx, vaultpb.Log_Watch_FullMethodName))
	defer cancel(nil)
	silent := silence(maxSilence)
	watchdog := time.AfterFunc(maxSilence, func() { cancel(silent) })
	defer watchdog.Stop()
	s, err := vaultpb.NewLogClient(e.conn).Watch(ctx, w.query)
	for err == nil {
		var reply *vaultpb.WatchReply
		if reply, err = s.Recv(); err != nil {
			break
		}
		watchdog.Reset(maxSilence)
		w.client.answered(e)
		w.client.saw(nil, reply, nil)
		if !w.yield(reply, nil) {
			w.stopped = true
			return nil
		}
		w.query.FromLeaf, w.query.AfterIndex, w.query.FromNow = reply.GetNextLeaf(), 0, false
		watchdog.Reset(maxSilence) // how long the caller took is not the node's silence
		w.heard = time.Now()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	if context.Cause(ctx) == silent {
		return silent
	}
	return e.explained(kind.Received(err))
}
