//go:build cgo && unix

package pkcs11

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/conclave-vault/conclave/hsm"
)

// starting is what Initialize, Create and Open do, as long as somebody waits for it.
type starting struct{ givenUp atomic.Bool }

// proceed is asked before each step that changes a token or counts as a try of its PIN: whoever gave up was told that nothing was done.
func (s *starting) proceed() error {
	if s.givenUp.Load() {
		return ErrHung
	}
	return nil
}

// patiently runs f, which calls the module, and gives up after opt.Start: C cannot be cancelled, and a node that stands still at its start
// without a word helps nobody. What f makes after that is undone. f has PINs of its own, because the caller wipes his when he is answered.
func patiently[T any](opt Options, what string, pins [][]byte, f func(s *starting, pins [][]byte) (T, error), undo func(T)) (T, error) {
	type result struct {
		value T
		err   error
	}
	opt = opt.withDefaults()
	own := make([][]byte, len(pins))
	for i, pin := range pins {
		own[i] = bytes.Clone(pin)
	}
	s, done := new(starting), make(chan result, 1)
	go func() {
		defer func() {
			for _, pin := range own {
				clear(pin)
			}
		}()
		value, err := f(s, own)
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-opt.After(opt.Start):
	}
	s.givenUp.Store(true)
	go func() {
		if r := <-done; r.err == nil {
			undo(r.value)
		}
	}()
	var none T
	return none, fmt.Errorf("%s with %s: %w within %s; look at the device, its connection and the vendor's service, restart them, and start this program again",
		what, opt.Module, ErrHung, opt.Start)
}

// hungBeats is after how many beats a call that has not returned counts as hung: longer than any device takes for an RSA key of 4096 bits.
const hungBeats = 24

// errHung is the reason of a loss for as long as the call has not returned, so that the token's owner can decide to end the process.
var errHung = fmt.Errorf("%w (it has not returned for %s)", ErrHung, hungBeats*beat)

// loseHung seals the token because a call hangs. The link may already be lost for another reason.
func (l *link) loseHung() {
	_ = l.lose(errHung) // logged there
	l.markHung()
}

// markHung adds errHung to the reason of a lost link. Only the supervisor replaces a reason.
func (l *link) markHung() {
	if before := l.lost.Load(); before != nil && !errors.Is(*before, ErrHung) {
		reason := fmt.Errorf("%w; during recovery: %w", *before, errHung)
		l.lost.Store(&reason)
	}
}

// awaitModule runs f, a step of the recovery of a lost link that calls the module or waits for calls. The link is marked as hung while f
// takes too long. There is nothing else to do: a second try would wait behind the first.
func (t *Token) awaitModule(dead *link, f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-t.opt.After(hungBeats * beat):
		dead.markHung()
		t.log.Error("the device does not answer during recovery; check it and its connection, and restart the process if that does not help",
			"serial", t.info.Serial, "err", errHung)
		<-done
	}
	if errors.Is(*dead.lost.Load(), ErrHung) {
		reason := fmt.Errorf("%w: a call of the module returned late, and the device is not back yet", hsm.ErrLost)
		dead.lost.Store(&reason)
	}
}

// watch knows how long the calls under way have been. It counts beats of the supervisor and reads no clock: a call takes microseconds, and so
// would the reading. C cannot be cancelled, so all that follows from a hung call is that nobody else waits behind it: the token is
// sealed, and rebuilt when the call has returned after all.
type watch struct {
	mu   sync.Mutex
	now  uint64
	next uint64
	from map[uint64]uint64 // beat at its beginning, by the number of a call
}

func newWatch() *watch { return &watch{from: make(map[uint64]uint64)} }

// enter notes a call, and gives the number to leave with.
func (w *watch) enter() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	w.from[w.next] = w.now
	return w.next
}

func (w *watch) leave(call uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.from, call)
}

// tick counts a beat, and reports whether some call is hung.
func (w *watch) tick() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now++
	for _, from := range w.from {
		if w.now-from >= hungBeats {
			return true
		}
	}
	return false
}
