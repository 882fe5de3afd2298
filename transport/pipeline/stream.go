package pipeline

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/guard"
)

var (
	errStopping = kind.New(kind.Unavailable, "this node is stopping", nil)
	errRecalled = kind.New(kind.Unavailable, errWithdrawn.Error(), nil)
)

// itemStream holds the state of one Stream call. Each message from the client carries several items, and each item is one request. The
// stream reads the next message only when every item of the previous message has started. It starts no item while enough replies to fill a
// message are waiting to be sent. The node thus stops reading from a client that does not read its replies.
//
// Cheap items run one after another on a single worker goroutine, because two workers would mostly contend for the same memory. Before a
// worker starts a slow item, it wakes or starts a second worker, which runs if a core is free or the first worker blocks. If an item
// turns out to be slow unexpectedly, a timer brings in the second worker. A slow item therefore hardly delays other items, and cheap
// items do not need a goroutine each.
type itemStream struct {
	*items
	stream  grpc.ServerStream
	ctx     context.Context
	end     context.CancelCauseFunc // cancels ctx and so ends the stream; the cause io.EOF means a normal end
	workers sync.WaitGroup

	mu         sync.Mutex
	work, room sync.Cond
	queue      []*vaultpb.Item // items that were received and have not started yet
	out        answers
	running    int // number of items that are running
	idle       int // number of workers that wait for work
	recruited  bool
	sending    bool
	closed     error // why the stream accepts no more items; nil while it still does

	// slow is true if the last item took long. The next item is then expected to be slow too.
	slow bool
	// steps counts the items started and the messages sent. stepsAtLastCheck is its value when the timer was last set. If the two are equal
	// when the timer fires, the workers have made no progress.
	steps, stepsAtLastCheck uint64
	// timer runs addWorkerIfStalled. It is nil while no timer is set.
	timer *time.Timer
}

// answers collects the replies to finished items until they are sent to the client in one message.
type answers struct {
	replies []*vaultpb.ItemReply
	// released lists, for each reply, the results that the guard has allowed. They are checked again before the reply is sent.
	released [][]guard.Released
	bytes    int
	since    time.Time
}

func (a *answers) isFull() bool { return len(a.replies) >= maxAnswers || a.bytes >= maxAnswerBytes }

// RunStream serves a Stream call, and runs each item as a separate request. It continues until the client ends the stream or the client's
// credential is no longer valid.
func RunStream(stream grpc.ServerStream, handle ItemHandler) error {
	in, err := newItems(stream.Context(), handle)
	if err != nil {
		return err
	}
	free, err := in.pipeline.memory.holdStream(in.outer.visitor)
	if err != nil {
		return err
	}
	defer free()
	s := &itemStream{items: in, stream: stream}
	s.work.L, s.room.L = &s.mu, &s.mu
	s.ctx, s.end = context.WithCancelCause(stream.Context())
	defer context.AfterFunc(in.pipeline.stopping, func() { s.close(errStopping) })()
	for range streamsOwnWorkers {
		s.workers.Go(func() { s.serve(false) })
	}
	// RunStream does not wait for this goroutine, because a blocked RecvMsg is interrupted only when RunStream returns.
	go s.receive()
	s.end(s.waitForEnd())
	s.mu.Lock()
	s.work.Broadcast()
	s.room.Broadcast()
	s.mu.Unlock()
	defer time.AfterFunc(lastAnswerWait, s.hangUp).Stop()
	s.workers.Wait()
	if err := context.Cause(s.ctx); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// hangUp closes the client's connection if a worker is still blocked in SendMsg, which happens when the client does not read its replies.
// There is no other way to interrupt SendMsg.
func (s *itemStream) hangUp() {
	s.mu.Lock()
	sending := s.sending
	s.mu.Unlock()
	if exit := s.outer.visitor.exit; sending && exit != nil {
		exit.end(errUnread)
	}
}

// waitForEnd blocks until the stream has ended or the caller's credential is revoked, and returns the reason.
func (s *itemStream) waitForEnd() (err error) {
	for at := uint64(0); err == nil; {
		if at, err = s.pipeline.cfg.Vault.Control.NextRestriction(s.ctx, at); err == nil {
			err = s.pipeline.door.known(s.who)
		}
	}
	return err
}

func (s *itemStream) receive() {
	for {
		r := &vaultpb.BatchRequest{}
		err := s.stream.RecvMsg(r)
		if err == nil {
			err = checkItems(r)
		}
		if err == nil {
			err = s.pipeline.rates.pay(s.ctx, s.client.name, callCost)
		}
		if err != nil {
			s.close(err)
			return
		}
		if !s.enqueue(r.GetItems()) {
			return
		}
	}
}

// enqueue queues the items, and waits until all of them have begun. It returns false if the stream accepts no more items.
func (s *itemStream) enqueue(items []*vaultpb.Item) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed != nil || s.ctx.Err() != nil {
		return false
	}
	s.queue = items
	s.addWorker()
	for len(s.queue) > 0 && s.ctx.Err() == nil {
		s.room.Wait()
	}
	return s.ctx.Err() == nil
}

// close ends the stream once the items that it has already accepted are answered.
func (s *itemStream) close(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed == nil {
		s.closed = why
	}
	s.endIfDone()
}

func (s *itemStream) endIfDone() {
	if s.closed != nil && len(s.queue)+s.running+len(s.out.replies) == 0 && !s.sending {
		s.end(s.closed)
	}
}

// serve is the loop of one worker, which runs items and sends replies. burst is true for an extra worker that recruit has started. Such a
// worker exits when it has nothing to do, whereas the stream's permanent workers wait for more work.
func (s *itemStream) serve(burst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.recruited = s.recruited && !burst; s.ctx.Err() == nil; {
		switch {
		case s.canSend() && (!s.canRunItem() || time.Since(s.out.since) > maxAnswerWait):
			s.send()
		case s.canRunItem():
			s.runNext()
		case burst:
			s.endIfDone()
			return
		default:
			s.endIfDone()
			s.idle++
			s.work.Wait()
			s.idle--
			s.recruited = false
		}
	}
}

func (s *itemStream) canSend() bool    { return len(s.out.replies) > 0 && !s.sending }
func (s *itemStream) canRunItem() bool { return len(s.queue) > 0 && !s.out.isFull() }

// addWorker gets one more worker to help with the queued items and unsent replies. It wakes an idle worker if there is one.
// Otherwise it starts an extra worker, provided that the client has a spare slot for a call in flight, which the worker then
// occupies. The caller holds mu.
func (s *itemStream) addWorker() {
	if s.recruited || s.ctx.Err() != nil || !s.canRunItem() && !s.canSend() {
		return
	}
	if s.idle > 0 {
		s.recruited = true
		s.work.Signal()
		return
	}
	left := make(chan struct{})
	if s.running < maxStreams && s.pipeline.inFlight.takeSpare(taken{who: s.client, done: left, conn: s.outer.visitor.conn}) {
		s.recruited = true
		s.workers.Go(func() {
			defer close(left)
			s.serve(true)
		})
	}
}

// addWorkerIfSlow is called by a worker just before it unlocks mu to run an item or send a message. It makes sure that the remaining work
// does not wait for this step. If the step is expected to be slow, addWorkerIfSlow recruits another worker at once. While work remains, it
// also sets a timer, in case the step is slow unexpectedly.
func (s *itemStream) addWorkerIfSlow(slow bool) {
	if s.steps++; slow {
		s.addWorker()
	}
	if s.timer == nil && (len(s.queue) > 0 || len(s.out.replies) > 0) {
		s.stepsAtLastCheck, s.timer = s.steps, time.AfterFunc(maxAnswerWait, s.addWorkerIfStalled)
	}
}

// addWorkerIfStalled is called by the stream's timer. It recruits another worker if work is waiting, and no worker has started an item or a
// send since the timer was last set.
func (s *itemStream) addWorkerIfStalled() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil || !s.canRunItem() && !s.canSend() {
		s.timer = nil
		return
	}
	if s.steps == s.stepsAtLastCheck {
		s.slow = true
		s.addWorker()
	}
	s.stepsAtLastCheck = s.steps
	s.timer.Reset(maxAnswerWait)
}

// runNext runs the first item of the queue. The caller holds mu, which runNext unlocks while the item runs.
func (s *itemStream) runNext() {
	item := s.queue[0]
	if s.queue[0], s.queue = nil, s.queue[1:]; len(s.queue) == 0 {
		s.room.Signal()
	}
	s.running++
	s.addWorkerIfSlow(s.slow || needsCurveOperation(item))
	s.mu.Unlock()
	began := time.Now()
	reply, released, _ := s.runAsRequest(s.ctx, item) // an error is already included in the reply
	size, took := replySize(reply), time.Since(began)
	s.mu.Lock()
	s.running--
	if s.slow = took > slowItem; len(s.out.replies) == 0 {
		s.out.since = began.Add(took)
	}
	s.out.replies, s.out.released, s.out.bytes = append(s.out.replies, reply), append(s.out.released, released), s.out.bytes+size
}

// replySize estimates the size of a reply in bytes. It counts only the fields whose size depends on the caller's request.
func replySize(r *vaultpb.ItemReply) int {
	return len(r.GetEncrypt().GetCiphertext()) + len(r.GetDecrypt().GetPlaintext()) + len(r.GetRewrap().GetCiphertext()) +
		len(r.GetSign().GetSignature())
}

// send writes the waiting replies. The caller holds mu, which send unlocks while it writes.
func (s *itemStream) send() {
	out := s.out.take()
	s.sending = true
	s.addWorkerIfSlow(s.slow)
	s.mu.Unlock()
	message := &call{visitor: s.outer.visitor, reply: replyOf(out.replies)}
	message.released = make([]guard.Released, 0, len(out.replies))
	for i, released := range out.released {
		if canStillRelease(released) {
			message.released = append(message.released, released...)
		} else {
			// The guard no longer allows this result, so fail only this item. If it were left to the final check at the socket, that check
			// would have to close the whole connection.
			out.replies[i] = vaultpb.FailedItem(out.replies[i].GetId(), errRecalled)
		}
	}
	if err := s.stream.SendMsg(message); err != nil {
		s.end(err)
	}
	s.mu.Lock()
	s.sending = false
}

// take removes and returns as many waiting replies as fit into one message. Some may be left over, because items that ran concurrently can
// produce more replies than fit.
func (a *answers) take() answers {
	n, bytes := 0, 0
	for ; n < len(a.replies) && bytes < maxAnswerBytes; n++ {
		bytes += replySize(a.replies[n])
	}
	taken := answers{replies: a.replies[:n:n], released: a.released[:n:n]}
	if a.replies, a.released, a.bytes = a.replies[n:], a.released[n:], a.bytes-bytes; len(a.replies) == 0 {
		*a = answers{replies: make([]*vaultpb.ItemReply, 0, n), released: make([][]guard.Released, 0, n)}
	}
	return taken
}

// canStillRelease asks the guard again whether results may be sent to the client. The results have waited in a queue, and use of their key
// may have been stopped meanwhile.
func canStillRelease(released []guard.Released) bool {
	for i := range released {
		if released[i].Again() != nil {
			return false
		}
	}
	return true
}
