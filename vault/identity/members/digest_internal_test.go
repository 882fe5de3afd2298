package members

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// slowState has no digest until ready is closed.
type slowState struct {
	ready   chan struct{}
	started atomic.Int32
}

func (s *slowState) Applied() uint64 { return 7 }

func (s *slowState) Digest() [32]byte {
	s.started.Add(1)
	<-s.ready
	return [32]byte{}
}

func TestSlowDigestsDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, s := make(digester, 1), &slowState{ready: make(chan struct{})}
		for range 10 {
			if digest, index := d.of(s); digest != "" || index != 0 {
				t.Errorf("an unfinished digest is %q at %d", digest, index)
			}
		}
		if n := s.started.Load(); n != 1 {
			t.Errorf("%d computations are running", n)
		}
		close(s.ready)
		if digest, index := d.of(s); len(digest) != 64 || index != 7 {
			t.Errorf("the finished digest is %q at %d", digest, index)
		}
	})
}
