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

// itemStream is a Stream call in progress. It reads the next message only when every item of the previous message has begun, and it begins
// no item while a full message of replies waits for the client. The node thus stops reading from a client that does not read its replies.
//
// One worker runs cheap items one after another, because two workers would mostly contend for the same memory. Before a worker begins a
// slow item it recruits another worker, which runs if a core is free or the first worker blocks. A timer does the same for an item that is
// unexpectedly slow. A slow item therefore hardly delays other items, and cheap items do not need a goroutine each.
type itemStream struct {
	*items
	stream  grpc.ServerStream
	ctx     context.Context
	end     context.CancelCauseFunc // the cause io.EOF means a normal end
	workers sync.WaitGroup

	mu         sync.Mutex
	work, room sync.Cond
	queue      []*vaultpb.Item // items that have not begun
	out        answers
	running    int // number of items that are running
	idle       int // number of workers that wait for work
	recruited  bool
	sending    bool
	closed     error // why no more items come

	slow                    bool        // the last item was slow
	steps, stepsAtLastCheck uint64      // counts items begun and messages sent; and that count when the timer last fired
	timer                   *time.Timer // nil while the timer is not set
}

// answers are the replies for one message to the client.
type answers struct {
	replies  []*vaultpb.ItemReply
	released [][]guard.Released // the guard's results for each reply
	bytes    int
	since    time.Time
}

func (a *answers) full() bool { return len(a.replies) >= maxAnswers || a.bytes >= maxAnswerBytes }

// RunStream runs each item of a stream as a request of its own, until the client or its credential ends the stream.
func RunStream(stream grpc.ServerStream, handle ItemHandler) error {
	in, err := itemsOf(stream.Context(), handle)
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
	go s.receive() // not waited for, because only the return of RunStream interrupts RecvMsg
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

// hangUp closes the connection if a worker is still blocked in SendMsg because the client does not read. Only closing interrupts SendMsg.
func (s *itemStream) hangUp() {
	s.mu.Lock()
	sending := s.sending
	s.mu.Unlock()
	if exit := s.outer.visitor.exit; sending && exit != nil {
		exit.end(errUnread)
	}
}

// waitForEnd returns when the stream has ended, or its credential is revoked.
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
	s.recruit()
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

// serve runs a worker. A worker that was started for a burst exits when it has nothing to do.
func (s *itemStream) serve(burst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.recruited = s.recruited && !burst; s.ctx.Err() == nil; {
		switch {
		case s.sendable() && (!s.runnable() || time.Since(s.out.since) > maxAnswerWait):
			s.send()
		case s.runnable():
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

func (s *itemStream) sendable() bool { return len(s.out.replies) > 0 && !s.sending }
func (s *itemStream) runnable() bool { return len(s.queue) > 0 && !s.out.full() }

// recruit wakes or starts a worker for the remaining work. Each worker beyond the stream's own workers takes the slot of
// one call. The caller holds mu.
func (s *itemStream) recruit() {
	if s.recruited || s.ctx.Err() != nil || !s.runnable() && !s.sendable() {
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

// noteStep records progress, and arranges for another worker to take over the remaining work if this step is slow. A worker calls it before
// it unlocks mu for an operation that may take long.
func (s *itemStream) noteStep(slow bool) {
	if s.steps++; slow {
		s.recruit()
	}
	if s.timer == nil && (len(s.queue) > 0 || len(s.out.replies) > 0) {
		s.stepsAtLastCheck, s.timer = s.steps, time.AfterFunc(maxAnswerWait, s.recruitIfStalled)
	}
}

// recruitIfStalled runs on the timer. It recruits a worker if work is left and no step has begun since the timer last fired.
func (s *itemStream) recruitIfStalled() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil || !s.runnable() && !s.sendable() {
		s.timer = nil
		return
	}
	if s.steps == s.stepsAtLastCheck {
		s.slow = true
		s.recruit()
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
	s.noteStep(s.slow || needsCurveOperation(item))
	s.mu.Unlock()
	began := time.Now()
	reply, released, _ := s.runAsRequest(s.ctx, item) // the reply has the error
	size, took := replySize(reply), time.Since(began)
	s.mu.Lock()
	s.running--
	if s.slow = took > slowItem; len(s.out.replies) == 0 {
		s.out.since = began.Add(took)
	}
	s.out.replies, s.out.released, s.out.bytes = append(s.out.replies, reply), append(s.out.released, released), s.out.bytes+size
}

// replySize counts the parts of a reply whose size the caller chooses.
func replySize(r *vaultpb.ItemReply) int {
	return len(r.GetEncrypt().GetCiphertext()) + len(r.GetDecrypt().GetPlaintext()) + len(r.GetRewrap().GetCiphertext()) +
		len(r.GetSign().GetSignature())
}

// send writes the waiting replies. The caller holds mu, which send unlocks while it writes.
func (s *itemStream) send() {
	out := s.out.take()
	s.sending = true
	s.noteStep(s.slow)
	s.mu.Unlock()
	message := &call{visitor: s.outer.visitor, reply: replyOf(out.replies)}
	message.released = make([]guard.Released, 0, len(out.replies))
	for i, released := range out.released {
		if stillAllowed(released) {
			message.released = append(message.released, released...)
		} else { // only this item fails; the later check at the socket would have to close the whole connection
			out.replies[i] = vaultpb.FailedItem(out.replies[i].GetId(), errRecalled)
		}
	}
	if err := s.stream.SendMsg(message); err != nil {
		s.end(err)
	}
	s.mu.Lock()
	s.sending = false
}

// take removes and returns the replies for one message. Items that ran concurrently may have produced more replies than fit.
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

// stillAllowed reports whether the guard still allows results that have waited, because a key may have been stopped meanwhile.
func stillAllowed(released []guard.Released) bool {
	for i := range released {
		if released[i].Again() != nil {
			return false
		}
	}
	return true
}
