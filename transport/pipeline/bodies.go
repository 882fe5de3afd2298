package pipeline

import (
	"bytes"
	"sync"
)

// Buffers between these sizes in bytes are reused. No client is charged for a buffer while it is in the pool.
const leastReusedBody, largestReusedBody = 8 << 10, 256 << 10

var spareBodies sync.Pool // of *bytes.Buffer

// body is a request's body in memory. A handler may call Bytes to use it without a copy.
type body struct{ *bytes.Buffer }

// newBody reuses a spare buffer only if its capacity is close to size, because the request is charged only for size.
func newBody(size int) body {
	if size >= leastReusedBody && size <= largestReusedBody {
		if spare, _ := spareBodies.Get().(*bytes.Buffer); spare != nil && spare.Cap() >= size && spare.Cap() <= size+size/2 {
			return body{spare}
		}
	}
	return body{bytes.NewBuffer(make([]byte, 0, size))}
}

// Close implements io.Closer.
func (body) Close() error { return nil }

// Recycle wipes the body and gives its memory to a later request. A handler may call it once, when nothing refers to Bytes any more.
func (b body) Recycle() {
	if b.Cap() >= leastReusedBody && b.Cap() <= largestReusedBody {
		b.Reset()
		clear(b.AvailableBuffer()[:b.Cap()])
		spareBodies.Put(b.Buffer)
	}
}
