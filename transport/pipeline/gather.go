package pipeline

import (
	"sync"
)

const (
	// tlsRecord is the most that TLS writes at a time.
	tlsRecord = 16 << 10
	// maxGathered is how many bytes of an answer are collected for one system call.
	maxGathered = 128 << 10
)

var gatherBuffers = sync.Pool{New: func() any { return new([maxGathered + 2*tlsRecord]byte) }} // sync.Pool has no type

// gathered buffers the TLS records of a large answer. A system call for each record would cost more than the record's encryption.
type gathered struct {
	mu      sync.Mutex
	records []byte // nil while records are written without buffering
}

// gather runs write, and combines the data that it sends over the connection into few system calls.
func (c *apiConn) gather(write func() error) error {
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
