package transit

import (
	"io"
	"sync"
)

// scratch is the memory for one request's batch and plaintext. It is reused, because collecting it would cost more than the encryption.
type scratch struct {
	items   spare[params]
	fields  spare[field]
	batch   spare[*params]
	results spare[result]
	encoded spare[byte] // the plaintext in base64

	plaintext spare[byte]
	// settled: the request was one encryption or decryption that succeeded at once, so no call still refers to its body or its plaintext.
	settled bool
}

var scratches = sync.Pool{New: func() any { return new(scratch) }} // sync.Pool has no type

func newScratch() *scratch { return scratches.Get().(*scratch) }

// release is called when the answer has been written. Nothing of the request stays reachable.
func (s *scratch) release(body io.Reader) {
	if own, inNode := body.(interface{ Recycle() }); inNode && s.settled {
		own.Recycle()
		s.plaintext.release()
	} else if len(s.plaintext) > 0 { // a device, or the agent's stream, may still read it
		s.plaintext = nil
	}
	s.settled = false
	s.items.release()
	s.fields.release()
	s.batch.release()
	s.results.release()
	s.encoded.release()
	scratches.Put(s)
}

// spare is the memory for a list of any type. Its length is what has been lent.
type spare[T any] []T

// take returns an empty list with room for n. Only a request's first list gets the reused memory.
func (s *spare[T]) take(n int) []T {
	if len(*s) > 0 {
		return make([]T, 0, n)
	}
	if cap(*s) < n {
		*s = make([]T, n)
	}
	*s = (*s)[:n]
	return (*s)[:0:n]
}

func (s *spare[T]) release() {
	clear(*s)
	*s = (*s)[:0]
}
