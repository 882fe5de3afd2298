package pipeline

import (
	"bytes"
	"sync"
)

// The buffer of a request body is reused if its size in bytes is between these bounds. While a buffer waits in the pool, it does not count
// towards any client's memory limit.
const leastReusedBody, largestReusedBody = 8 << 10, 256 << 10

var spareBodies sync.Pool // holds *bytes.Buffer values for reuse

// body is a request's body in memory. A handler may call Bytes to use it without a copy.
type body struct{ *bytes.Buffer }

// newBody returns an empty body with room for size bytes. It reuses a buffer from the pool only if that buffer is not much larger, because
// only size bytes are counted towards the client's memory limit.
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

// Recycle wipes the body and makes its buffer available to a later request. A handler may call it once, after it has stopped using the
// slice that Bytes returned.
func (b body) Recycle() {
	if b.Cap() >= leastReusedBody && b.Cap() <= largestReusedBody {
		b.Reset()
		clear(b.AvailableBuffer()[:b.Cap()])
		spareBodies.Put(b.Buffer)
	}
}
