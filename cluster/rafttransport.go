package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/internal/rejoin"
)

// raftTransport is raft's transport with two additions: it refuses terms that no election can have led to, and it sends a message that fails on a dead
// connection again. Raft keeps up to raftConnsPerNode connections to each node and learns that one is dead only when a message fails on it. That would cost a
// candidate a whole round of its election, and entries the time until raft sends them again. A connection that has failed is closed, so the fourth try at the
// latest is made on a new one. Snapshots are not sent again. Repeating a message is harmless: a voter gives the same answer, a follower already has the
// entries, and a node that is told twice to take over stands for election once more.
type raftTransport struct {
	*raft.NetworkTransport
	node *Node
	// within bounds from when on a failure is an answer: a dead connection fails within a round trip, what takes longer was sent and not answered.
	within func() time.Duration
	// sends reports whether this node still leads in a term and has a server to send entries to.
	sends func(term uint64, to raft.ServerID) bool
	// heard are the requests of others, without those that screen has answered.
	heard chan raft.RPC
	// term is the last that this node has entered; 0: it has entered none.
	term func() uint64
	// mayLead reports whether a server can ever have been elected. A later term of one that cannot is a lie, and would depose leader after leader.
	mayLead func(raft.ServerID) bool
	// abstains reports whether this node asks for no vote now.
	abstains func() bool
	// stuck says why this node cannot write; nil: it can. Raft would go on to lead with heartbeats alone, and nothing could be ordered.
	stuck func() error
	// undoes returns an error for a request that would have this node lose what was committed.
	undoes func(command any) error
	// trim and hasCut are the Eraser's.
	trim   func(*raft.AppendEntriesRequest)
	hasCut func() bool
	// refused is told of a request that was refused.
	refused func(raft.RPCHeader, error)
	// match is the restorePoint's.
	match func(*raft.AppendEntriesRequest)

	beat atomic.Pointer[time.Time] // when a heartbeat was last answered beside raft's main loop

	preVote   atomic.Pointer[raft.RequestPreVoteRequest] // of this node's latest round; raft shares it among the voters
	candidate string                                     // the last server that asked for a vote; only screen uses it
}

// SetHeartbeatHandler implements raft.Transport, and drops the handler. It would change raft's term and role beside raft's main loop, and
// a candidate could then count a vote of the term before, and become a term's second leader (hashicorp/raft#695).
func (t *raftTransport) SetHeartbeatHandler(func(raft.RPC)) {}

// takeHeartbeats returns the heartbeats for raft's main loop. A follower answers those of its current term at once, which changes no
// state: the loop may be waiting for the disk or restoring a snapshot, and the leader would step down for lack of answers.
func (t *raftTransport) takeHeartbeats(ctx context.Context) <-chan raft.RPC {
	beats := make(chan raft.RPC, 1)
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && t.node.follows(q.Term) {
			rpc.Respond(&raft.AppendEntriesResponse{Term: q.Term, Success: true}, nil)
			t.beat.Store(new(time.Now()))
			select {
			case beats <- raft.RPC{Command: q, RespChan: make(chan raft.RPCResponse, 1)}:
			default: // one is waiting already
			}
			return
		}
		select {
		case beats <- rpc:
		case <-ctx.Done():
		}
	})
	return beats
}

// silent is for how long no leader has been heard. Raft's own record stands still while its main loop is busy.
func (t *raftTransport) silent(r *raft.Raft) time.Duration {
	if beat := t.beat.Load(); beat != nil {
		return min(time.Since(*beat), time.Since(r.LastContact()))
	}
	return time.Since(r.LastContact())
}

// Consumer implements raft.Transport.
func (t *raftTransport) Consumer() <-chan raft.RPC { return t.heard }

// screen passes the requests of others on to raft until ctx ends. While this node is behind it answers for raft who asks for its vote, or wants it to
// lead.
func (t *raftTransport) screen(ctx context.Context, behind func() bool) {
	for beats := t.takeHeartbeats(ctx); ; {
		var rpc raft.RPC
		select {
		case rpc = <-t.NetworkTransport.Consumer():
		case rpc = <-beats:
		case <-ctx.Done():
			return
		}
		if rpc.Reader != nil {
			rpc.RespChan = afterSnapshot(ctx, rpc)
		}
		if t.refuse(rpc) || (behind() || t.disturbsElection(rpc)) && refuseVote(rpc) {
			continue
		}
		if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
			capCommit(q)
			t.trim(q)
			t.match(q)
		}
		select {
		case t.heard <- rpc:
		case <-ctx.Done():
			return
		}
	}
}

// capCommit lets a request commit only entries that it has compared. Raft commits up to the end of the follower's log, where there may be
// entries of a former leader.
func capCommit(q *raft.AppendEntriesRequest) {
	q.LeaderCommitIndex = min(q.LeaderCommitIndex, lastOf(q))
}

// lastOf is the index up to which a follower that accepts the request has the leader's log.
func lastOf(q *raft.AppendEntriesRequest) uint64 { return q.PrevLogEntry + uint64(len(q.Entries)) }

// afterSnapshot returns a channel whose answer is sent when the snapshot has been read to its end. Raft does not read the rest of a snapshot that it refuses, and would
// then take it for the next messages, which raftConn has not checked. The goroutine ends with the connection at the latest, like raft's own.
func afterSnapshot(ctx context.Context, rpc raft.RPC) chan<- raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	go func() {
		select {
		case r := <-answer:
			_, _ = io.Copy(io.Discard, rpc.Reader) // raft's transport sees the same error
			rpc.RespChan <- r
		case <-ctx.Done():
		}
	}()
	return answer
}

const (
	// maxTermStep is how far a message's term may be ahead of this node's: six days of an election every half second. Raft takes over any term that it hears, also the
	// last one there can be, after which nobody could be elected. With steps of this size nobody gets there.
	maxTermStep = 1 << 20
	// maxFirstTerm is the highest term that a node without one of its own takes: it learns the cluster's.
	maxFirstTerm = 1 << 40
)

var (
	errTerm     = errors.New("bad raft term")
	errAbstains = errors.New("the other nodes cannot reach this one, so another node must lead")
)

// believe returns an error for a term that no election can have led to.
func (t *raftTransport) believe(term uint64) error {
	most := uint64(maxFirstTerm)
	if own := t.term(); own != 0 {
		most = own + maxTermStep
	}
	if term > most {
		return fmt.Errorf("%w: term %d, at most %d", errTerm, term, most)
	}
	return nil
}

// answered returns an error for an answer in a term that its sender cannot have got to.
func (t *raftTransport) answered(from raft.ServerID, asked, term uint64) error {
	if term > asked && !t.mayLead(from) {
		return fmt.Errorf("%w: %s, which cannot win an election, answers in term %d to term %d: it gets no entries. If this continues, %s",
			errTerm, nodeOf(from), term, asked, rejoin.Advice)
	}
	return t.believe(term)
}

// refuse answers a request whose term cannot be, or that undoes what was committed.
func (t *raftTransport) refuse(rpc raft.RPC) bool {
	var term uint64
	switch q := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		term = q.Term
	case *raft.RequestVoteRequest:
		term = q.Term
	case *raft.RequestPreVoteRequest:
		term = q.Term
	case *raft.InstallSnapshotRequest:
		term = q.Term
	}
	err := t.believe(term)
	if err == nil {
		err = t.undoes(rpc.Command)
	}
	if err == nil {
		return false
	}
	t.refused(rpc.Command.(raft.WithRPCHeader).GetRPCHeader(), err)
	rpc.Respond(nil, err)
	return true
}

// refusedRaft writes of a request that was refused when it was decoded. Raft's transport does not say whose connection it came on, and a liar may name anybody as its sender: so
// that is part of the reason, and no address is accused.
func (n *Node) refusedRaft(claimed raft.RPCHeader, err error) {
	n.port.refusals.Refused(nil, protoRaft, fmt.Errorf("%w, in a message that names %q as its sender", err, claimed.ID))
}

func refuseVote(rpc raft.RPC) bool {
	switch rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		rpc.Respond(&raft.RequestVoteResponse{}, nil)
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{}, nil)
	case *raft.TimeoutNowRequest:
		rpc.Respond(&raft.TimeoutNowResponse{}, ErrBehind)
	default:
		return false
	}
	return true
}

var _ raft.WithPreVote = (*raftTransport)(nil)

// AppendEntries implements raft.Transport. It sends a large request as several messages, and reports success only when the follower has
// accepted all of them.
func (t *raftTransport) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	for rest := *q; ; {
		part := firstMessage(rest)
		if err := t.appendMessage(id, addr, &part, r); err != nil || !r.Success || len(part.Entries) == len(rest.Entries) {
			return err
		}
		last := part.Entries[len(part.Entries)-1]
		rest.Entries, rest.PrevLogEntry, rest.PrevLogTerm = rest.Entries[len(part.Entries):], last.Index, last.Term
	}
}

// firstMessage shortens a request to one message.
func firstMessage(q raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	size := 0
	for i, e := range q.Entries {
		if size += len(e.Data); !fitsMessage(i+1, size) {
			q.Entries = q.Entries[:i]
			break
		}
	}
	return q
}

// fitsMessage reports whether so many entries, with so many bytes of data, go into one message. A single entry always does.
func fitsMessage(entries, size int) bool {
	return entries == 1 || entries <= raftEntries && size <= raftMessageBytes
}

func (t *raftTransport) appendMessage(
	id raft.ServerID, addr raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	if err := t.maySend(q); err != nil {
		return err
	}
	send := func() error {
		return t.untilAlive(func() error { return t.NetworkTransport.AppendEntries(id, addr, q, r) })
	}
	err := send()
	if !heartbeat(q) {
		err = t.untilBack(q.Term, id, err, func(err error) bool { return diedUnder(err) || notDialed(err) }, send)
	}
	if err != nil {
		return err
	}
	return t.accept(id, q, r)
}

// maySend checks a request after it was built. If this node still leads in its term, no other leader changed the log while it was read.
func (t *raftTransport) maySend(q *raft.AppendEntriesRequest) error {
	if t.node.links.sidelined.Load() || !heartbeat(q) && t.node.deposed(q.Term) {
		return ErrNotLeader
	}
	return t.stuck()
}

// accept checks a follower's answer, and records a success.
func (t *raftTransport) accept(from raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	err := t.answered(from, q.Term, r.Term)
	if err == nil && r.Success {
		t.node.teller.confirmed(nodeOf(from), q)
		t.node.throttle.noteConfirmed(nodeOf(from), q)
	}
	return err
}

// RequestVote implements raft.Transport.
func (t *raftTransport) RequestVote(id raft.ServerID, addr raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if t.abstains() {
		return errAbstains
	}
	_ = t.node.adjustTimers() // in time for the next round, however short this one is; the loops report an error
	err := t.untilAlive(func() error { return t.NetworkTransport.RequestVote(id, addr, q, r) })
	if err == nil {
		err = t.answered(id, q.Term, r.Term)
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t *raftTransport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	for t.preVote.Store(q); ; *r = (raft.RequestPreVoteResponse{}) {
		err := t.preVoteOnce(id, addr, q, r)
		if decided := err == nil && (r.Granted || r.Term > q.Term); decided || !t.waitToRepeatPreVote(q) {
			return err
		}
	}
}

func (t *raftTransport) preVoteOnce(
	id raft.ServerID, addr raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	if t.abstains() {
		return errAbstains
	}
	err := t.untilAlive(func() error { return t.NetworkTransport.RequestPreVote(id, addr, q, r) })
	if err == nil {
		err = t.answered(id, q.Term, r.Term)
	}
	return err
}

// InstallSnapshot implements raft.Transport.
func (t *raftTransport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	// After a roll the log has no trailing entries, so one lost answer is enough to send a snapshot to a follower that is past it. That one would take this node for a
	// usurper. So it is asked first whether it has the snapshot's last entry.
	if t.hasCut() {
		var has raft.AppendEntriesResponse
		ask := &raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term, PrevLogEntry: q.LastLogIndex, PrevLogTerm: q.LastLogTerm}
		if err := t.AppendEntries(id, addr, ask, &has); err != nil || has.Success {
			*r = raft.InstallSnapshotResponse{RPCHeader: has.RPCHeader, Term: has.Term, Success: has.Success}
			return err
		}
	}
	send := func() error { return t.NetworkTransport.InstallSnapshot(id, addr, q, r, data) }
	err := t.untilBack(q.Term, id, send(), notDialed, send) // where there was no connection, nothing of data was read
	if err == nil {
		err = t.answered(id, q.Term, r.Term)
	}
	return err
}

// TimeoutNow implements raft.Transport.
func (t *raftTransport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	return t.untilAlive(func() error { return t.NetworkTransport.TimeoutNow(id, addr, q, r) })
}

// sendAgain is the pause before entries are sent again to a node that cannot be reached.
const sendAgain = 200 * time.Millisecond

// untilBack sends entries again while they fail because the follower is away. Raft would count the failures and wait longer after each, up to ten seconds, and
// a node that comes back would wait as long for its entries. It has a goroutine for each follower, which has nothing else to do. Heartbeats go their own way.
func (t *raftTransport) untilBack(term uint64, to raft.ServerID, err error, away func(error) bool, send func() error) error {
	for err != nil && away(err) && t.sends(term, to) {
		time.Sleep(sendAgain)
		err = send()
	}
	return err
}

// heartbeat tells raft's heartbeats from entries, as raft's transport does.
func heartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0
}

// untilAlive sends a message once on each connection that raft may have kept, and then on a new one.
func (t *raftTransport) untilAlive(send func() error) (err error) {
	began := time.Now()
	for range raftConnsPerNode + 1 {
		if err = send(); !diedUnder(err) || time.Since(began) > t.within() {
			return err
		}
	}
	return err
}

// diedUnder reports whether a message failed because its connection was dead. It did not if the follower answered with an error, or if no connection could be made.
func diedUnder(err error) bool {
	var broken net.Error
	return !notDialed(err) && (errors.As(err, &broken) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed))
}

// notDialed reports whether there was no connection to send a message on.
func notDialed(err error) bool {
	var none *dialError
	return errors.As(err, &none)
}

// dialError: there is no connection.
type dialError struct {
	to    raft.ServerAddress
	cause error
}

func (e *dialError) Error() string { return string(e.to) + ": " + e.cause.Error() }
func (e *dialError) Unwrap() error { return e.cause }

// follows reports whether this node is a follower in a term, which it may still be writing to its disk.
func (n *Node) follows(term uint64) bool {
	r, err := n.running()
	return err == nil && r.State() == raft.Follower && n.term() == term
}

// deposed reports whether this node has stopped leading in a term.
func (n *Node) deposed(term uint64) bool {
	r, err := n.running()
	return err != nil || r.State() != raft.Leader || r.CurrentTerm() != term
}
