package client

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Key operations that run at the same time share a stream, which costs both sides far less than a call for each. Callers see no
// difference: an operation that its stream does not answer, for whatever reason, is sent again as a unary call.

const (
	// streamFrom is how many operations must be under way at a node before a stream is opened.
	streamFrom = 4
	// maxStreamed bounds an operation on a stream, in bytes. A larger one gains nothing, and would delay the others.
	maxStreamed = 16 << 10
	// One message has at most so many items, or little more than so many bytes.
	messageItems, messageBytes = 256, 128 << 10
	// streamIdle ends a stream without work, because a node has room for few. streamLife keeps below the node's limit of two minutes.
	streamIdle, streamLife = time.Second, time.Minute
	// After a node has refused a stream or lacks the method, none is opened for refusedPause; after any other end, for brokenPause.
	refusedPause, brokenPause = time.Minute, time.Second
)

// streams are those of one endpoint. All but the current one only wait for their last replies.
type streams struct {
	calls   atomic.Int32 // key operations under way, on streams or not
	running sync.WaitGroup

	mu        sync.Mutex
	current   *stream
	notBefore time.Time
	closed    bool
}

// stream is guarded by streams.mu.
type stream struct {
	wake    chan struct{}
	unsent  []*waiter
	waiting map[uint64]*waiter
}

// waiter is an operation on a stream.
type waiter struct {
	id      uint64
	encoded []byte                  // as a field of a BatchRequest; the caller may change its request once it has given up
	reply   chan *vaultpb.ItemReply // nil: the stream has ended
}

var itemIDs atomic.Uint64

// itemOf returns the item for a call, or nil if it is no key operation. args is that of Invoke.
func itemOf(method string, args any) *vaultpb.Item {
	request, _ := args.(proto.Message)
	item := vaultpb.NewItem(request)
	if own, _ := item.Call(); own != method {
		return nil
	}
	return item
}

// streamed runs an item on the endpoint's stream, and opens one if the endpoint is busy. reply is that of Invoke.
func (e *endpoint) streamed(ctx context.Context, busy bool, wants demand, item *vaultpb.Item, reply any) (answered bool, _ error) {
	ss := &e.streams
	ss.mu.Lock()
	available := ss.current != nil || busy && !ss.closed && time.Now().After(ss.notBefore)
	ss.mu.Unlock()
	into, isMessage := reply.(proto.Message)
	if !available || !isMessage {
		return false, nil
	}
	w := newWaiter(ctx, wants, item)
	if w == nil {
		return false, nil
	}
	s := ss.add(e.conn, w)
	if s == nil {
		return false, nil
	}
	select {
	case <-ctx.Done():
		ss.abandon(s, w)
		return true, kind.Received(status.FromContextError(ctx.Err()).Err())
	case r := <-w.reply:
		if r.GetError() != nil {
			return true, r.Err()
		}
		answer := r.Reply()
		if answer == nil || answer.ProtoReflect().Descriptor() != into.ProtoReflect().Descriptor() {
			return false, nil
		}
		proto.Reset(into)
		proto.Merge(into, answer)
		return true, nil
	}
}

// newWaiter returns nil for an operation that only a unary call can carry.
func newWaiter(ctx context.Context, wants demand, item *vaultpb.Item) *waiter {
	for name, values := range metadataOf(ctx) {
		if name != requestIDKey || len(values) != 1 {
			return nil
		}
		item.RequestId = values[0]
	}
	item.Id, item.MinIndex, item.KeyIndex = itemIDs.Add(1), wants.index, wants.key
	size := proto.Size(item)
	if size > maxStreamed {
		return nil
	}
	const itemsField = 1 // of BatchRequest
	encoded := protowire.AppendVarint(protowire.AppendTag(make([]byte, 0, size+4), itemsField, protowire.BytesType), uint64(size))
	encoded, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(encoded, item)
	if err != nil {
		return nil
	}
	return &waiter{item.Id, encoded, make(chan *vaultpb.ItemReply, 1)}
}

// add queues an operation on the current stream, which it opens if need be. It returns nil if there can be none.
func (ss *streams) add(conn *grpc.ClientConn, w *waiter) *stream {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	s := ss.current
	if s == nil {
		if ss.closed || time.Now().Before(ss.notBefore) {
			return nil
		}
		s = &stream{wake: make(chan struct{}, 1), waiting: map[uint64]*waiter{}}
		ss.current = s
		ss.running.Go(func() { ss.ended(s, ss.run(conn, s)) })
	}
	s.unsent, s.waiting[w.id] = append(s.unsent, w), w
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return s
}

// abandon forgets an operation whose caller has given up. Behind a node that does not read, those would pile up.
func (ss *streams) abandon(s *stream, w *waiter) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(s.waiting, w.id)
	if i := slices.Index(s.unsent, w); i >= 0 {
		s.unsent = slices.Delete(s.unsent, i, i+1)
	}
}

// run receives the replies of a stream until it ends. The stream belongs to no call, so only the connection or its age ends it.
func (ss *streams) run(conn *grpc.ClientConn, s *stream) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*streamLife)
	defer cancel()
	rpc, err := vaultpb.NewCryptoClient(conn).Stream(ctx)
	if err != nil {
		return err
	}
	ss.running.Go(func() { ss.send(ctx, s, rpc) })
	for {
		replies, err := rpc.Recv()
		if err != nil {
			return err
		}
		ss.mu.Lock()
		for _, r := range replies.GetItems() {
			if w := s.waiting[r.GetId()]; w != nil {
				delete(s.waiting, w.id)
				w.reply <- r
			}
		}
		ss.mu.Unlock()
	}
}

// send writes what has gathered, message after message, until the stream is idle or old.
func (ss *streams) send(ctx context.Context, s *stream, rpc vaultpb.Crypto_StreamClient) {
	tick := time.NewTicker(streamIdle)
	defer tick.Stop()
	for opened, used, last := time.Now(), true, false; !last; {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			used = true
			runtime.Gosched() // callers that are ready to run add theirs
		case <-tick.C:
			if last, used = !used || time.Since(opened) > streamLife, false; last {
				ss.retire(s)
			}
		}
		for message := ss.take(s); message != nil; message = ss.take(s) {
			if rpc.Send(message) != nil { // Recv says why
				return
			}
		}
	}
	_ = rpc.CloseSend() // it never fails
}

// take returns the next message, or nil. Its items are encoded already, so they stand in it as unknown fields.
func (ss *streams) take(s *stream) *vaultpb.BatchRequest {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	var encoded []byte
	n := 0
	for ; n < min(len(s.unsent), messageItems) && len(encoded) < messageBytes; n++ {
		encoded = append(encoded, s.unsent[n].encoded...)
	}
	if s.unsent = slices.Delete(s.unsent, 0, n); encoded == nil {
		return nil
	}
	message := &vaultpb.BatchRequest{}
	message.ProtoReflect().SetUnknown(encoded)
	return message
}

// retire gives a stream no more operations.
func (ss *streams) retire(s *stream) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.current == s {
		ss.current = nil
	}
}

// ended sends the operations that still wait back to their callers.
func (ss *streams) ended(s *stream, why error) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.current == s {
		ss.current = nil
	}
	if k := kind.Of(why); k == kind.Unsupported || k == kind.Limit {
		ss.notBefore = time.Now().Add(refusedPause)
	} else if !errors.Is(why, io.EOF) {
		ss.notBefore = time.Now().Add(brokenPause)
	}
	for _, w := range s.waiting {
		w.reply <- nil
	}
	clear(s.waiting)
	s.unsent = nil
}

// close waits for the streams of a connection that is closed.
func (ss *streams) close() {
	ss.mu.Lock()
	ss.closed = true
	ss.mu.Unlock()
	ss.running.Wait()
}
