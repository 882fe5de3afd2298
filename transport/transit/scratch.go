package transit

import "sync"

// scratch is the memory for the lists of one request's batch. It is reused, because it is a quarter of what a batch allocates.
type scratch struct {
	items   spare[params]
	fields  spare[field]
	batch   spare[*params]
	results spare[result]
}

var scratches = sync.Pool{New: func() any { return new(scratch) }} // sync.Pool has no type

func newScratch() *scratch { return scratches.Get().(*scratch) }

// release is called when the answer has been written. Nothing of the request stays reachable.
func (s *scratch) release() {
	s.items.release()
	s.fields.release()
	s.batch.release()
	s.results.release()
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
