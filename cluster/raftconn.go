package cluster

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// raftEntries is how many entries a leader sends at once: the most that a node accepts.
	raftEntries = maxPackedItems
	// raftMessageBytes bounds the data of the entries that are sent at once, so that they arrive within raftIOTimeout at 0.5 Mbit/s.
	raftMessageBytes = 256 << 10
	// maxRaftAppend bounds an AppendEntries that is received. A leader of release 0.3 sends up to largeEntries, whatever their size.
	maxRaftAppend = largeEntries*(MaxEntryBytes+raftEntrySlack) + maxRaftSmall
	largeEntries  = 64
	// maxRaftSmall bounds every other message and an answer: names, numbers, and a configuration of every node there can be.
	maxRaftSmall = 256 << 10
	// raftEntrySlack is what an entry needs beside its data, as a structure in memory too.
	raftEntrySlack = 512
	// maxRaftPerPeer bounds what the messages of one peer may take at a time, as raft has them: the largest one and some small ones. While a message is taken in and
	// decoded there may be three times as much.
	maxRaftPerPeer = maxRaftAppend + 16*maxRaftSmall
	// raftStall bounds the time from a message's first byte to its last, and a pause within a snapshot. Senders give up after
	// raftIOTimeout.
	raftStall = 2 * raftIOTimeout
	// raftBuffer is a record of TLS.
	raftBuffer = 16 << 10
)

// Kinds of raft's requests, the first byte (raft v1.7.3, net_transport.go).
const (
	raftAppendEntries   = 0
	raftInstallSnapshot = 2
	raftKinds           = 5
)

var (
	errRaftMessage = errors.New("bad raft message")
	errRaftMemory  = errors.New("too many raft messages from one peer at a time")
	errTruncated   = errors.New("the message was truncated: the peer hung up")
	errStalled     = fmt.Errorf("the message was not complete within %s", raftStall)
	errUndecoded   = errors.New("raft could not decode the message, or answer it")
)

// raftBudget is the memory that is taken by messages of each peer.
type raftBudget struct {
	mu    sync.Mutex
	taken map[machine]int
}

func newRaftBudget() *raftBudget { return &raftBudget{taken: make(map[machine]int)} }

func (b *raftBudget) take(id machine, n int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n > 0 && b.taken[id]+n > maxRaftPerPeer {
		return fmt.Errorf("%w: at most %d bytes", errRaftMemory, maxRaftPerPeer)
	}
	if b.taken[id] += n; b.taken[id] == 0 {
		delete(b.taken, id)
	}
	return nil
}

// raftConn is a raft connection that gives one whole message after the other. Requests are a byte for the kind and a map; after that of InstallSnapshot
// comes the snapshot itself, of the size that the map names. Answers are values without a kind. Exactly one line is written of a request that is refused.
type raftConn struct {
	net.Conn
	message  packed
	left     uint64 // what the message may still cost
	snapshot uint64 // bytes that are still to come

	// Of inbound connections:
	peer    machine
	budget  *raftBudget // nil: outbound
	refused func(error)

	mu     sync.Mutex
	held   int  // charged to the budget for the message that raft has
	ended  bool // an error has been seen, which explains why raft closes
	closed bool
}

// followRaft follows the answers of a peer, which are small.
func followRaft(c net.Conn) *raftConn {
	r := &raftConn{Conn: c}
	r.message = packed{in: bufio.NewReaderSize(c, raftBuffer), pay: r.pay, bad: errRaftMessage}
	return r
}

// inboundRaft follows the requests of a peer.
func inboundRaft(c *peerConn, b *raftBudget, refused func(error)) *raftConn {
	r := followRaft(c)
	r.peer, r.budget, r.refused = c.machine, b, refused
	return r
}

// pay charges memory to the message.
func (r *raftConn) pay(n uint64) error {
	if n > r.left {
		return fmt.Errorf("%w: it takes more than the %d bytes that are left for it", errRaftMessage, r.left)
	}
	r.left -= n
	if r.budget == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return net.ErrClosed
	}
	if err := r.budget.take(r.peer, int(n)); err != nil {
		return err
	}
	r.held += int(n)
	return nil
}

// release gives back what the last message took: raft holds it until it asks for the next.
func (r *raftConn) release(closed bool) {
	if r.budget == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.budget.take(r.peer, -r.held)
	r.held, r.closed = 0, r.closed || closed
}

// Read implements net.Conn.
func (r *raftConn) Read(b []byte) (int, error) {
	if r.message.whole.Len() == 0 && r.snapshot == 0 {
		r.release(false)
		if _, err := r.message.in.Peek(1); err != nil { // the silence between messages may last
			return 0, r.fail(err, errors.Is(err, io.EOF))
		}
		if err := r.limited(r.next); err != nil {
			return 0, r.fail(err, false)
		}
	}
	if r.message.whole.Len() > 0 {
		n, err := r.message.whole.Read(b)
		if r.message.whole.Len() == 0 && r.message.whole.Cap() > maxRaftSmall {
			r.message.whole = bytes.Buffer{}
		}
		return n, err
	}
	n := 0
	err := r.limited(func() (err error) {
		n, err = r.message.in.Read(b[:min(uint64(len(b)), r.snapshot)])
		return err
	})
	if r.snapshot -= uint64(n); err != nil {
		err = r.fail(err, false)
	}
	return n, err
}

// next takes in a message.
func (r *raftConn) next() error {
	r.left = maxRaftSmall
	if r.budget == nil {
		_, err := r.message.value(maxPackedDepth)
		return err
	}
	kind, err := r.message.uint(1)
	if err != nil {
		return err
	}
	if kind >= raftKinds {
		return fmt.Errorf("%w: kind %d", errRaftMessage, kind)
	}
	if kind == raftAppendEntries {
		r.left = maxRaftAppend
	}
	fields, err := r.message.fields()
	if err == nil && machineIn(raft.ServerID(fields["ID"].bytes)) != r.peer { // what it does would be another one's deed
		return fmt.Errorf("%w: it names %.80q as its sender", errRaftMessage, fields["ID"].bytes)
	}
	if size, named := fields["Size"]; err == nil && named && kind == raftInstallSnapshot {
		if !size.number || size.n > math.MaxInt64 { // raft would read no snapshot, and what follows as messages that nobody has looked at
			return fmt.Errorf("%w: its size is not a number", errRaftMessage)
		}
		r.snapshot = size.n
	}
	return err
}

// limited bounds the time of a read. Of answers raft has deadlines of its own.
func (r *raftConn) limited(read func() error) error {
	if r.budget == nil {
		return read()
	}
	if err := r.SetReadDeadline(time.Now().Add(raftStall)); err != nil {
		return err
	}
	err := read()
	if off := r.SetReadDeadline(time.Time{}); err == nil {
		err = off
	}
	return err
}

// fail ends the connection with err, and tells who is refused for it. Silent is an end that needs no word.
func (r *raftConn) fail(err error, silent bool) error {
	var timeout net.Error
	refusal := err
	switch {
	case silent, errors.Is(err, net.ErrClosed): // this side hung up
		refusal = nil
	case errors.As(err, &timeout) && timeout.Timeout():
		refusal = errStalled
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		refusal = errTruncated
	}
	r.end(refusal)
	return err
}

// end remembers that the connection is over and tells of a refusal, once.
func (r *raftConn) end(refusal error) {
	r.mu.Lock()
	first := !r.ended
	r.ended = true
	r.mu.Unlock()
	if first && refusal != nil && r.refused != nil { // of answers raft says what it misses
		r.refused(refusal)
	}
}

// Write implements net.Conn.
func (r *raftConn) Write(b []byte) (int, error) {
	n, err := r.Conn.Write(b)
	if err != nil {
		r.end(nil)
	}
	return n, err
}

// Close implements net.Conn. Raft closes an inbound connection after it has read the end, or because it cannot decode what was
// read: of that it says itself only that it happened, not to whom.
func (r *raftConn) Close() error {
	r.end(errUndecoded)
	r.release(true)
	return r.Conn.Close()
}
