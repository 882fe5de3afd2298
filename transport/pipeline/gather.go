package pipeline

import (
	"sync"
)

const (
	// tlsRecord is the most data that one TLS record holds, in bytes. TLS writes one record at a time.
	tlsRecord = 16 << 10
	// maxGathered is how many bytes of a reply are buffered before they are written to the socket in one system call.
	maxGathered = 128 << 10
)

// gatherBuffers holds the byte arrays in which gather collects TLS records. sync.Pool is untyped, so New must return any.
var gatherBuffers = sync.Pool{New: func() any { return new([maxGathered + 2*tlsRecord]byte) }}

// gathered buffers the TLS records of a large reply, so that several records go out in one system call. A system call for each record would
// cost more than encrypting the record.
type gathered struct {
	mu      sync.Mutex
	records []byte // nil outside a call of gather, when writes are not buffered
}

// bufferWrites calls write, and buffers the data that write sends over the connection, so that sending it takes only a few system calls.
func (c *apiConn) bufferWrites(write func() error) error {
	buffer := gatherBuffers.Get().(*[maxGathered + 2*tlsRecord]byte)
	defer gatherBuffers.Put(buffer)
	g := &c.gathered
	g.mu.Lock()
	g.records = buffer[:0]
	g.mu.Unlock()
	err := write()
	g.mu.Lock()
	defer g.mu.Unlock()
	rest := g.records
	if g.records = nil; err == nil && len(rest) > 0 {
		_, err = c.writeOut(rest)
	}
	return err
}

// Write implements net.Conn.
func (c *apiConn) Write(p []byte) (int, error) {
	g := &c.gathered
	g.mu.Lock()
	if g.records == nil {
		g.mu.Unlock()
		return c.writeOut(p)
	}
	defer g.mu.Unlock()
	if g.records = append(g.records, p...); len(g.records) >= maxGathered {
		_, err := c.writeOut(g.records)
		if g.records = g.records[:0]; err != nil {
			return 0, err
		}
	}
	return len(p), nil
}
