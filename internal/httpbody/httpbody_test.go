package httpbody

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

func TestTheRestOfAnOversizedBodyIsDiscardedUpToABound(t *testing.T) {
	const limit = 1000
	for size, wantUnread := range map[int]int{0: 0, limit: 0, limit + 1: 0, 100 * limit: 0, limit + maxDiscarded + 8: 7} {
		sent := bytes.NewReader(make([]byte, size))
		body := Limit(io.NopCloser(sent), limit)
		for range 2 {
			got, err := io.ReadAll(body)
			if _, refused := errors.AsType[*TooLargeError](err); refused != (size > limit) || len(got) > limit || sent.Len() != wantUnread {
				t.Errorf("%d bytes: %d were returned and %d are unread: %v", size, len(got), sent.Len(), err)
			}
		}
	}
}
