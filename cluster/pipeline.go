package cluster

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// messagesPerRoundTrip is the most messages with log entries that are sent to a follower during one round trip. See
	// pipeline.batchPause.
	messagesPerRoundTrip = 32
	// pipelineAppends limits how many messages with log entries may await an answer at once. pipelineNotices is the same limit for messages
	// without entries.
	pipelineAppends, pipelineNotices = messagesPerRoundTrip + 8, 2 * messagesPerRoundTrip
	// raftInFlight is the limit on unanswered messages that is passed to the raft library. It exceeds the sum of the two limits above, so
	// that the library's queues never fill. The library's pipeline deadlocks if it blocks on a full queue.
	raftInFlight = pipelineAppends + pipelineNotices + 2
)

var errPipelineEnded = errors.New("the pipeline has ended")

// pipeline sends entries and commits to a distant follower on one connection, without waiting for the answer to each message.
//
// Raft's requests are not sent as they are. They only wake the pipeline, which reads the entries from the log itself. The reason is that
// raft sends just one batch for each new write, however small the batch is and however much of the log remains to be sent. Raft treats the
// entries of an answered request as replicated, so the pipeline returns each answer together with the request that it really sent. After
// any failure, raft calls AppendEntries to resume from the last acknowledged entry, and then opens a new pipeline.
type pipeline struct {
	node      *Node
	transport *raftTransport
	to        raft.ServerID
	wire      raft.AppendPipeline

	// appends and notices are semaphores that limit the unanswered messages. appends counts the messages with log entries, and notices
	// counts the messages without.
	appends, notices chan struct{}
	wake             chan struct{} // signals that there may be new entries or a new commit index to send
	probe            chan struct{} // signals that raft wants a message sent, even if there is nothing new
	answers          chan raft.AppendFuture
	failed, closed   chan struct{}

	lastAnswerTime atomic.Int64 // how long the follower took to answer the last message with entries
	start          sync.Once
	running        sync.WaitGroup
}

// AppendEntriesPipeline implements raft.Transport. It declines to open a pipeline to a follower in the same site. There it is cheaper to
// send one message at a time, because the entries then form larger batches.
func (t *raftTransport) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.node.links.roundTrip(nodeOf(id)) <= Distant {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	wire, err := t.NetworkTransport.AppendEntriesPipeline(id, addr)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		node: t.node, transport: t, to: id, wire: wire,
		appends: make(chan struct{}, pipelineAppends), notices: make(chan struct{}, pipelineNotices),
		wake: make(chan struct{}, 1), probe: make(chan struct{}, 1), answers: make(chan raft.AppendFuture),
		failed: make(chan struct{}), closed: make(chan struct{}),
	}
	p.running.Go(p.receive)
	return p, nil
}

// AppendEntries implements raft.AppendPipeline, and never blocks. The first request sets the log position at which sending starts. Later
// requests only wake the sending goroutine.
func (p *pipeline) AppendEntries(q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.start.Do(func() {
		first := *q
		p.running.Go(func() {
			defer close(p.failed)
			p.node.teller.pipelines.Store(nodeOf(p.to), p.wake)
			defer p.node.teller.pipelines.CompareAndDelete(nodeOf(p.to), p.wake)
			p.send(first)
		})
	})
	if len(q.Entries) == 0 {
		poke(p.probe)
	} else {
		poke(p.wake)
	}
	return unanswered{}, nil // raft ignores this future, and reads the answers from Consumer
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	close(p.closed)
	defer p.running.Wait()
	return p.wire.Close()
}

// send replicates the log to the follower until the pipeline fails or is closed. It starts with the entry after next.PrevLogEntry, and each
// message continues where the previous message ended.
func (p *pipeline) send(next raft.AppendEntriesRequest) {
	r, err := p.node.running()
	if err != nil {
		return
	}
	for next.Entries, next.LeaderCommitIndex = nil, 0; ; {
		more := r.LastIndex() > next.PrevLogEntry
		if !more {
			select {
			case <-p.probe:
			case <-p.wake:
				if more = r.LastIndex() > next.PrevLogEntry; !more && r.CommitIndex() <= next.LeaderCommitIndex {
					continue
				}
			case <-p.closed:
				return
			}
		}
		select {
		case p.window(more) <- struct{}{}:
		case <-p.closed:
			return
		}
		q := next
		if more {
			if q.Entries, err = p.read(q.PrevLogEntry+1, r.LastIndex()); err != nil {
				return
			}
			next.PrevLogEntry, next.PrevLogTerm = lastOf(&q), q.Entries[len(q.Entries)-1].Term
		}
		q.LeaderCommitIndex = r.CommitIndex()
		capCommit(&q)
		next.LeaderCommitIndex = q.LeaderCommitIndex
		roundTrip := p.node.links.roundTrip(nodeOf(p.to))
		if roundTrip <= Distant || p.transport.maySend(&q) != nil {
			return
		}
		if _, err := p.wire.AppendEntries(&q, new(raft.AppendEntriesResponse)); err != nil {
			return
		}
		if more {
			select {
			case <-time.After(p.batchPause(roundTrip)):
			case <-p.closed:
			}
		}
	}
}

// batchPause returns the pause after a message with entries, during which the next batch accumulates. The pause grows with the time that
// messages spend in a queue, so that a follower with a slow disk gets fewer and larger batches.
func (p *pipeline) batchPause(roundTrip time.Duration) time.Duration {
	queued := time.Duration(p.lastAnswerTime.Load()) - roundTrip
	return max(roundTrip/messagesPerRoundTrip, min(queued, roundTrip)/3)
}

func (p *pipeline) window(entries bool) chan struct{} {
	if entries {
		return p.appends
	}
	return p.notices
}

// read returns as many log entries as fit into one message, starting at index first and going no further than index last.
func (p *pipeline) read(first, last uint64) (entries []*raft.Log, _ error) {
	for i, size := first, 0; i <= last; i++ {
		entry := new(raft.Log)
		if err := p.node.logs.GetLog(i, entry); err != nil {
			return nil, err
		}
		if size += len(entry.Data); !fitsMessage(len(entries)+1, size) {
			break
		}
		entries = append(entries, entry)
	}
	if len(entries) == 0 { // a new leader has shortened the log
		return nil, raft.ErrLogNotFound
	}
	return entries, nil
}

// receive passes the follower's answers to raft, which closes the pipeline after the first unsuccessful answer.
func (p *pipeline) receive() {
	for success := true; success; {
		var answer raft.AppendFuture = unanswered{}
		select {
		case f := <-p.wire.Consumer():
			if f.Error() == nil && p.transport.accept(p.to, f.Request(), f.Response()) == nil {
				answer = f
			}
			entries := len(f.Request().Entries) > 0
			if <-p.window(entries); entries {
				p.lastAnswerTime.Store(int64(time.Since(f.Start())))
			}
		case <-p.failed:
		case <-p.closed:
			return
		}
		success = answer.Response().Success
		select {
		case p.answers <- answer:
		case <-p.closed:
			return
		}
	}
}

// unanswered is the raft.AppendFuture of a request that failed or got no answer.
type unanswered struct{}

func (unanswered) Error() error                          { return errPipelineEnded }
func (unanswered) Start() time.Time                      { return time.Now() }
func (unanswered) Request() *raft.AppendEntriesRequest   { return new(raft.AppendEntriesRequest) }
func (unanswered) Response() *raft.AppendEntriesResponse { return new(raft.AppendEntriesResponse) }
