package pipeline

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/vault/guard"
)

var (
	// errLate: results waited behind a connection until the lease had run out that they were released under.
	errLate = errors.New("this node was paused, and the results queued on the connection may no longer be allowed; the client must retry")
	// errWithdrawn: a result waited for its reader until it was forbidden.
	errWithdrawn = errors.New("a result that was queued for the client is no longer allowed; the client must retry")
)

// exitPeriod is how long a process that runs takes at the most to write a result after its release: it takes some ten microseconds.
const exitPeriod = 100 * time.Millisecond

// exit is a connection's way out of the node. A result is released under a lease; then it passes gRPC's queue and its writer, and a process
// that is stopped there would write it whenever it goes on. So the clock is read again where bytes go to the system.
//
// Nobody says when a result has been written. But a timer that rings on time shows that the process has run, and that what was released a whole period ago is gone. So a
// lease that ends takes along only connections that carried results within its last moments; the others go on to answer what needs no lease.
//
// A client can have a result wait in gRPC for as long as it likes (HTTP/2's flow control). So the guard is asked again when gRPC takes the bytes to write them: see waiting.
type exit struct {
	clock lease.Clock // goes on while the machine sleeps
	end   func(error) // ends the connection

	mu          sync.Mutex
	now, before lease.Lease   // of those under which results were released in this period, and in the one before, the first to end; zero: there was none
	since       time.Duration // when this period began, on clock
}

func newExit(clock lease.Clock, end func(why error)) *exit {
	var once sync.Once
	return &exit{clock: clock, end: func(why error) { once.Do(func() { end(why) }) }}
}

// sureClock is the clock that goes on while the machine sleeps, where there is one.
func sureClock() lease.Clock {
	if c := lease.BootTime(); c != nil {
		return c
	}
	return lease.Monotonic()
}

// leaves: what was released under this lease is about to be written.
func (e *exit) leaves(l lease.Lease) {
	if l == (lease.Lease{}) { // it rests on no clock
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	idle := e.now == (lease.Lease{}) && e.before == (lease.Lease{})
	if e.now = soonest(e.now, l); idle {
		e.begin()
	}
}

// begin begins a period; mu is held.
func (e *exit) begin() {
	e.since = e.clock.Now()
	time.AfterFunc(exitPeriod, func() {
		if !e.turn() {
			e.end(errLate)
		}
	})
}

// turn ends a period, and reports whether the connection may go on.
func (e *exit) turn() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.clock.Now()-e.since > 2*exitPeriod { // it did not run all the time
		if !e.valid() {
			return false
		}
		e.begin()
		return true
	}
	if e.before, e.now = e.now, (lease.Lease{}); e.before != (lease.Lease{}) {
		e.begin()
	}
	return true
}

// open reports whether bytes may leave, whatever is in them.
func (e *exit) open() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.valid()
}

// valid: no lease has run out that what may be on its way rests on; mu is held.
func (e *exit) valid() bool {
	l := soonest(e.before, e.now)
	return l == (lease.Lease{}) || l.ValidSurely()
}

// soonest is the lease that ends first; the zero Lease is none.
func soonest(a, b lease.Lease) lease.Lease {
	if a == (lease.Lease{}) || b != (lease.Lease{}) && b.EndsBefore(a) {
		return b
	}
	return a
}

// Leaves implements guard.Exit.
func (c *call) Leaves(r guard.Released) {
	c.released = append(c.released, r)
	c.visitor.exit.leaves(r.Lease())
}

// mayLeave asks the guard again about the results of a call. If it says no the connection ends: gRPC has promised the client a reply of this length.
func (c *call) mayLeave() bool {
	var last lease.Lease
	for i := range c.released {
		r := &c.released[i]
		if err := r.Again(); err != nil {
			c.visitor.exit.end(fmt.Errorf("%w: %w", errWithdrawn, err))
			return false
		}
		if r.Lease() != last {
			last = r.Lease()
			c.visitor.exit.leaves(last)
		}
	}
	return true
}

// codec is gRPC's own for protobuf, which has a say when the bytes of a reply are written.
type codec struct {
	encoding.CodecV2
	memory *memory
}

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(message any) (mem.BufferSlice, error) {
	if out, ok := message.(outgoing); ok {
		data, err := c.Marshal(out.reply)
		if size := data.Len(); size > smallReply {
			data[len(data)-1] = &counted{Buffer: data[len(data)-1], sent: c.memory.add(out.to, size)}
		}
		return data, err
	}
	answered, ok := message.(*call)
	if !ok {
		return c.encode(message)
	}
	data, err := c.encode(answered.reply)
	answered.reply = nil // the call stays in memory until the bytes are written
	for i, b := range data {
		data[i] = waiting{b, answered}
	}
	return data, err
}

// encode keeps a large reply out of gRPC's pool, whose next size after largestPooled is 1 MiB: such a reply would take far more
// memory than it is counted for. The codec's signature needs any.
func (c codec) encode(message any) (mem.BufferSlice, error) {
	m, ok := message.(proto.Message)
	if !ok {
		return c.CodecV2.Marshal(message)
	}
	size, sized := proto.Size(m), proto.MarshalOptions{UseCachedSize: true}
	if mem.IsBelowBufferPoolingThreshold(size) || size > largestPooled {
		data, err := sized.MarshalAppend(make([]byte, 0, size), m)
		return mem.BufferSlice{mem.SliceBuffer(data)}, err
	}
	pool := mem.DefaultBufferPool()
	data := pool.Get(size)
	if _, err := sized.MarshalAppend((*data)[:0], m); err != nil {
		pool.Put(data)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(data, pool)}, nil
}

const largestPooled = 32 << 10

// waiting is the bytes of a reply with results. gRPC's writer takes them from here when the client lets it write, and then at once.
type waiting struct {
	mem.Buffer
	call *call
}

// ReadOnlyData implements mem.Buffer.
func (w waiting) ReadOnlyData() []byte {
	if !w.call.mayLeave() {
		return make([]byte, w.Len())
	}
	return w.Buffer.ReadOnlyData()
}
