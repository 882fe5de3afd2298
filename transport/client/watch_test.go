package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// watched is a node with a log of events of which it sends some and then ends the stream in its own way.
type watched struct {
	asked []uint64
	some  int // events a stream
	end   error
}

const logSize = 12

func (w *watched) watch(s grpc.ServerStream) error {
	r := &vaultpb.WatchRequest{}
	if err := s.RecvMsg(r); err != nil {
		return err
	}
	w.asked = append(w.asked, r.GetFromLeaf())
	for i := range w.some {
		leaf := r.GetFromLeaf() + uint64(i)
		if leaf >= logSize {
			<-s.Context().Done()
			return s.Context().Err()
		}
		if err := s.SendMsg(&vaultpb.WatchReply{Items: []*vaultpb.Event{{Leaf: leaf}}, NextLeaf: leaf + 1, Index: 100 + leaf}); err != nil {
			return err
		}
	}
	return w.end
}

func (w *watched) serve(t *testing.T, home *transporttest.Cluster) string {
	t.Helper()
	s := home.ServeAs("n1", listen(t, "127.0.0.1:0"), home.Node("n1").Certificate)
	s.InterceptStreams(func(_ any, s grpc.ServerStream, _ *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
		return w.watch(s)
	})
	return s.Addr
}

// TestWatchGoesOnWhereItWas: at another node when one fails, at the same when it ended in good order, without a leaf twice or left out.
func TestWatchGoesOnWhereItWas(t *testing.T) {
	home := found(t)
	n1, n2 := &watched{some: 3, end: kind.New(kind.Unavailable, "no lease", nil)}, &watched{some: 2}
	c := connect(home, nil, n1.serve(t, home), closed, n2.serve(t, home))
	var leaves []uint64
	for reply, err := range c.Watch(t.Context(), &vaultpb.WatchRequest{FromNow: true}) {
		if err != nil {
			t.Fatal(err)
		}
		leaves = append(leaves, reply.GetItems()[0].GetLeaf())
		if len(leaves) == logSize {
			break
		}
	}
	if !slices.Equal(leaves, []uint64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}) {
		t.Errorf("leaves %v", leaves)
	}
	if c.Token() != 111 {
		t.Errorf("the session is at index %d", c.Token())
	}
}

func TestWatchEnds(t *testing.T) {
	home := found(t)
	last := func(c *client.Client, ctx context.Context) (err error) {
		for _, err = range c.Watch(ctx, &vaultpb.WatchRequest{}) {
		}
		return err
	}
	denied := &watched{end: kind.New(kind.Unauthenticated, "revoked", nil)}
	if err := last(connect(home, nil, denied.serve(t, home)), t.Context()); kind.Of(err) != kind.Unauthenticated || len(denied.asked) != 1 {
		t.Errorf("%v after %d tries: nothing can mend it", err, len(denied.asked))
	}
	short := func(c *client.Config) { c.Timeout = 300 * time.Millisecond }
	if err := last(connect(home, short, closed), t.Context()); kind.Of(err) != kind.Unavailable {
		t.Errorf("nobody there: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	endless := &watched{some: logSize + 1}
	c := connect(home, nil, endless.serve(t, home))
	var err error
	for _, err = range c.Watch(ctx, &vaultpb.WatchRequest{FromLeaf: logSize - 1}) {
		cancel()
	}
	if !errors.Is(err, context.Canceled) {
		t.Errorf("its context ended, and it with %v", err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if err := last(c, t.Context()); !errors.Is(err, client.ErrClosed) {
		t.Errorf("a closed client: %v", err)
	}
}

// overdue is a context whose deadline passes and whose timer does not fire, as for a moment on a busy machine. gRPC goes by the clock.
type overdue struct {
	context.Context
	passed atomic.Bool
}

func (o *overdue) Deadline() (time.Time, bool) { return time.Unix(1, 0), o.passed.Load() }

// TestWatchAtItsDeadline: it has done its work if it was watching, and has not if it had no node.
func TestWatchAtItsDeadline(t *testing.T) {
	home := found(t)
	ctx := &overdue{Context: t.Context()}
	c := connect(home, func(c *client.Config) { c.Timeout = time.Nanosecond }, (&watched{some: 1}).serve(t, home))
	var err error
	for _, err = range c.Watch(ctx, &vaultpb.WatchRequest{}) {
		ctx.passed.Store(true)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("it was watching: %v", err)
	}
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	for _, err = range connect(home, nil, closed).Watch(short, &vaultpb.WatchRequest{}) {
	}
	if errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), closed) {
		t.Errorf("nobody was there: %v", err)
	}
	mute := func(c *client.Config) { c.Timeout = 50 * time.Millisecond }
	for _, err = range connect(home, mute, (&watched{}).serve(t, home)).Watch(t.Context(), &vaultpb.WatchRequest{}) {
	}
	if kind.Of(err) != kind.Unavailable {
		t.Errorf("a node that ends every stream without a word: %v", err)
	}
}

// TestAWatchWhoseNodeHangs has not seen all that happened before its deadline.
func TestAWatchWhoseNodeHangs(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel() // it waits
	home := found(t)
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
	defer cancel()
	var err error
	for _, err = range connect(home, nil, (&watched{some: logSize + 1}).serve(t, home)).Watch(ctx, &vaultpb.WatchRequest{}) {
	}
	if errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("it ends as if it had been watching: %v", err)
	}
}
