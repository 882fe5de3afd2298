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

// memory bounds the memory that clients make the node hold: large requests while they are answered, replies that wait to be read, and the
// buffers of streams. The call of a waiting reply has ended and holds no slot, so no other limit counts that reply.
type memory struct {
	node  string
	limit int // bytes
	known func(policy.Principal) error

	mu      sync.Mutex
	held    list.List // of *holding, the oldest first
	bytes   int
	bytesOf map[fsm.Actor]int // bytes by identity
	streams map[fsm.Actor]int // by identity
	open    int               // streams
}

func newMemory(node string, limit int, known func(policy.Principal) error) *memory {
	return &memory{node: node, limit: limit, known: known, bytesOf: map[fsm.Actor]int{}, streams: map[fsm.Actor]int{}}
}

type holding struct {
	who  fsm.Actor
	size int
	end  func(error) // closes the connection that holds the bytes
}

// accountOf returns the identity that a visitor's bytes count against. Any client can claim a name, so all unknown clients share one
// identity.
func (m *memory) accountOf(v *visitor) fsm.Actor { return clientOf(m.known, v.who).name }

// add counts size bytes until free is called. While the total exceeds the limit, add picks the identity that holds the most bytes, and
// closes the connection of its oldest holding.
func (m *memory) add(v *visitor, size int) (free func()) {
	if v.exit == nil { // the visitor has no connection on which a reply could wait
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

// hold is like add, but for a request, which can still be refused. Refusals begin below the limit, so that replies have room.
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

// holdStream reserves the most memory that a stream can hold. All streams together get half of the limit, and one
// identity's streams get a quarter.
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

// largestShare returns the largest number of bytes that one identity holds. The caller holds mu, and m.of must not be empty.
func (m *memory) largestShare() int { return slices.Max(slices.Collect(maps.Values(m.bytesOf))) }

// remove stops counting a holding. It may be called twice for the same holding. The caller holds mu.
func (m *memory) remove(place *list.Element) *holding {
	h := m.held.Remove(place).(*holding)
	if m.bytesOf[h.who] -= h.size; m.bytesOf[h.who] == 0 {
		delete(m.bytesOf, h.who)
	}
	m.bytes, h.size = m.bytes-h.size, 0
	return h
}
