// Package httpbody limits the body of an HTTP request in such a way that the client learns the limit.
package httpbody

import (
	"fmt"
	"io"
)

// maxDiscarded is how much of an oversized body is read and dropped. It is the size that Vault accepts, so no client of Vault sends more.
const maxDiscarded = 32 << 20

// TooLargeError reports a body of more than Limit bytes.
type TooLargeError struct{ Limit int }

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("the request is too large: its body exceeds the limit of %d bytes; split it into several", e.Limit)
}

// Limit returns a body that fails with a *TooLargeError after limit bytes. Unlike http.MaxBytesReader, it discards the rest before it
// fails. Many clients read no answer until they have sent everything, so they would see only a broken connection.
func Limit(body io.ReadCloser, limit int) io.ReadCloser {
	return &limited{ReadCloser: body, limit: limit}
}

type limited struct {
	io.ReadCloser
	limit, read int
}

func (l *limited) Read(p []byte) (int, error) {
	if l.read <= l.limit {
		n, err := l.ReadCloser.Read(p[:min(len(p), l.limit-l.read+1)])
		if l.read += n; l.read <= l.limit {
			return n, err
		}
		_, _ = io.CopyN(io.Discard, l.ReadCloser, maxDiscarded) // the answer is the same if the rest does not arrive
	}
	return 0, &TooLargeError{l.limit}
}
