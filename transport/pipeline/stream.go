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

// itemStream is a Stream call under way. It reads the next message only when every item of the last one has begun, and it begins no
// item while a full message waits for the client. So a client that does not read is not read either.
//
// One worker runs cheap items one after another, because two would mostly wait for each other's memory. Before it begins a slow one it
// recruits another worker, which runs if a core is free or the first one waits. A timer does the same for an item that is slow
// unexpectedly. So a slow item hardly delays the others, and cheap ones cost no goroutine each.
type itemStream struct {
	*items
	stream  grpc.ServerStream
	ctx     context.Context
	end     context.CancelCauseFunc // io.EOF: in good order
	workers sync.WaitGroup

	mu         sync.Mutex
	work, room sync.Cond
	queue      []*vaultpb.Item // that have not begun
	out        answers
	running    int // items
	idle       int // workers
	recruited  bool
	sending    bool
	closed     error // why no more items come

	slow          bool        // the last item was
	steps, looked uint64      // items begun and messages sent; and how many when the timer last looked
	timer         *time.Timer // nil: it is not set
}

// answers are the replies for one message to the client.
type answers struct {
	replies  []*vaultpb.ItemReply
	released [][]guard.Released // of each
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
	go s.receive() // nobody can wait for it: only the return of this call interrupts RecvMsg
	s.end(s.watch())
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

// hangUp closes the connection if the client still keeps a worker in SendMsg, which nothing else interrupts.
func (s *itemStream) hangUp() {
	s.mu.Lock()
	sending := s.sending
	s.mu.Unlock()
	if exit := s.outer.visitor.exit; sending && exit != nil {
		exit.end(errUnread)
	}
}

// watch returns when the stream has ended, or its credential is revoked.
func (s *itemStream) watch() (err error) {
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

// enqueue returns when all the items have begun; false if the stream takes no more.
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

// close ends the stream once the items that it has are answered.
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

// serve is a worker. One that was started for a burst leaves when it has nothing to do.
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

// recruit makes sure that some worker will look at the work that is left; mu is held. Workers beyond the stream's own take the slot of
// a call each.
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

// step is called before a worker lets go of mu for something that may take long.
func (s *itemStream) step(slow bool) {
	if s.steps++; slow {
		s.recruit()
	}
	if s.timer == nil && (len(s.queue) > 0 || len(s.out.replies) > 0) {
		s.looked, s.timer = s.steps, time.AfterFunc(maxAnswerWait, s.look)
	}
}

// look recruits a worker if work is left and none has been begun since the last look.
func (s *itemStream) look() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil || !s.runnable() && !s.sendable() {
		s.timer = nil
		return
	}
	if s.steps == s.looked {
		s.slow = true
		s.recruit()
	}
	s.looked = s.steps
	s.timer.Reset(maxAnswerWait)
}

// runNext runs the first item of the queue; mu is held, but not meanwhile.
func (s *itemStream) runNext() {
	item := s.queue[0]
	if s.queue[0], s.queue = nil, s.queue[1:]; len(s.queue) == 0 {
		s.room.Signal()
	}
	s.running++
	s.step(s.slow || onCurve(item))
	s.mu.Unlock()
	began := time.Now()
	reply, released, _ := s.alone(s.ctx, item) // the reply has the error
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

// send writes the replies that wait; mu is held, but not meanwhile.
func (s *itemStream) send() {
	out := s.out.take()
	s.sending = true
	s.step(s.slow)
	s.mu.Unlock()
	message := &call{visitor: s.outer.visitor, reply: replyOf(out.replies)}
	message.released = make([]guard.Released, 0, len(out.replies))
	for i, released := range out.released {
		if allowed(released) {
			message.released = append(message.released, released...)
		} else { // the check at the socket could only close the connection
			out.replies[i] = vaultpb.FailedItem(out.replies[i].GetId(), errRecalled)
		}
	}
	if err := s.stream.SendMsg(message); err != nil {
		s.end(err)
	}
	s.mu.Lock()
	s.sending = false
}

// take removes the replies for one message. Items that ran at the same time can make more than that.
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

// allowed asks the guard again about results that have waited.
func allowed(released []guard.Released) bool {
	for i := range released {
		if released[i].Again() != nil {
			return false
		}
	}
	return true
}
