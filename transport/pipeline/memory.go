package pipeline

import (
	"container/list"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/policy"
)

var errUnread = errors.New("the client is not reading its replies, and the node needs the memory")

// memory limits how much memory clients can make the node hold. It counts large requests while they are being handled, replies that the
// client has not read yet, and the buffers of streams. No other limit covers an unread reply, because its call has ended and no longer
// counts as a call in flight.
type memory struct {
	node  string
	limit int // the most bytes that all clients together may hold
	known func(policy.Principal) error

	mu      sync.Mutex
	held    list.List // the *holding values that are counted now, oldest first
	bytes   int
	bytesOf map[fsm.Actor]int // bytes held by each identity
	streams map[fsm.Actor]int // number of open streams of each identity
	open    int               // number of open streams in total
}

func newMemory(node string, limit int, known func(policy.Principal) error) *memory {
	return &memory{node: node, limit: limit, known: known, bytesOf: map[fsm.Actor]int{}, streams: map[fsm.Actor]int{}}
}

type holding struct {
	who  fsm.Actor
	size int
	end  func(error) // closes the connection that holds the bytes
}

// accountOf returns the identity whose memory use a caller's bytes count towards. All clients that the cluster does not know share one
// identity, because such a client can claim any name.
func (m *memory) accountOf(v *visitor) fsm.Actor { return clientOf(m.known, v.who).name }

// add counts size bytes towards the caller's memory use, until free is called. It never refuses. If the total then exceeds the limit, add
// closes connections until the total fits. Each time, it picks the identity that holds the most bytes, and closes the connection that has
// held bytes for that identity the longest.
func (m *memory) add(v *visitor, size int) (free func()) {
	if v.exit == nil { // the caller has no connection on which an unread reply could wait
		return func() {}
	}
	var over []*holding
	who := m.accountOf(v)
	m.mu.Lock()
	place := m.held.PushBack(&holding{who, size, v.exit.end})
	m.bytesOf[who] += size
	for m.bytes += size; m.bytes > m.limit; {
		most, oldest := m.largestShare(), m.held.Front()
		for m.bytesOf[oldest.Value.(*holding).who] != most {
			oldest = oldest.Next()
		}
		over = append(over, m.remove(oldest))
	}
	m.mu.Unlock()
	for _, h := range over {
		h.end(errUnread)
	}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.remove(place)
	}
}

// hold counts the size of a request towards the caller's memory use. Unlike add, it can refuse: it does so when memory is scarce and the
// caller would hold the most. Refusals begin at three quarters of the limit, which leaves room for replies.
func (m *memory) hold(v *visitor, size int) (free func(), err error) {
	who := m.accountOf(v)
	m.mu.Lock()
	own := m.bytesOf[who]
	refused := own > 0 && m.bytes+size > m.limit-m.limit/4 && own+size >= m.largestShare()
	m.mu.Unlock()
	if refused {
		return nil, m.refusal("your requests and unread replies take most of the memory that node %s has for clients")
	}
	return m.add(v, size), nil
}

// holdStream reserves memory for a new stream, or refuses the stream. It reserves as much as a stream can ever hold. All streams together
// may use half of the memory limit, and the streams of one identity may use a quarter.
func (m *memory) holdStream(v *visitor) (free func(), err error) {
	who := m.accountOf(v)
	m.mu.Lock()
	most := m.limit / 2 / streamBytes
	if m.open >= most || m.streams[who] >= max(most/2, 1) {
		m.mu.Unlock()
		return nil, m.refusal("node %s has no memory for another stream; use unary calls or Batch")
	}
	m.open++
	m.streams[who]++
	m.mu.Unlock()
	freeBytes := m.add(v, streamBytes)
	return func() {
		freeBytes()
		m.mu.Lock()
		defer m.mu.Unlock()
		m.open--
		if m.streams[who]--; m.streams[who] == 0 {
			delete(m.streams, who)
		}
	}, nil
}

func (m *memory) refusal(format string) error {
	return kind.New(kind.Limit, fmt.Sprintf(format, m.node), map[string]string{kind.MetaNode: m.node, kind.MetaRetryAfter: "1"})
}

// largestShare returns the largest number of bytes that one identity holds. The caller holds mu, and m.bytesOf must not be empty.
func (m *memory) largestShare() int { return slices.Max(slices.Collect(maps.Values(m.bytesOf))) }

// remove takes an entry out of m.held, and subtracts its bytes from the totals. Removing an entry twice is harmless. The caller holds mu.
func (m *memory) remove(place *list.Element) *holding {
	h := m.held.Remove(place).(*holding)
	if m.bytesOf[h.who] -= h.size; m.bytesOf[h.who] == 0 {
		delete(m.bytesOf, h.who)
	}
	m.bytes, h.size = m.bytes-h.size, 0
	return h
}
