//go:build cgo && unix

package pkcs11

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
)

// resident is the object in the device that backs an open key (a working copy). When the device is full, idle objects are evicted, and an
// evicted key is unwrapped again at its next use. The holder of the open key does not notice.
type resident struct {
	session *session
	unwrap  func() (p11.ObjectHandle, error)
	used    atomic.Uint64 // the value of residents.clock when the key was last used

	mu     sync.RWMutex     // held while object is in use, because devices reuse the handle of a destroyed object
	object p11.ObjectHandle // 0 while the key is not in the device
}

// residents tracks the open keys that currently have an object in the device, so that idle keys can be evicted. Each link has its own set.
type residents struct {
	clock  atomic.Uint64
	set    sync.Map // its keys are *resident
	warned atomic.Bool
}

// whilePinned runs f, and keeps r.object from being evicted until f returns. If the key is not in the device, it is unwrapped first.
func (r *resident) whilePinned(f func() error) error {
	all := &r.session.link.residents
	r.used.Store(all.clock.Add(1))
	r.mu.RLock()
	if r.object != 0 {
		defer r.mu.RUnlock()
		return f()
	}
	r.mu.RUnlock()
	// The lock stays held while f runs. Otherwise the newly unwrapped object could be evicted before its first use.
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.object == 0 {
		object, err := r.unwrap()
		if err != nil {
			return err
		}
		r.object = object
		all.set.Store(r, nil)
	}
	return f()
}

// with runs f on a worker session, and keeps r.object in the device until f returns. The object can still be evicted while the caller is
// waiting for a session.
func (r *resident) with(ctx context.Context, f func(p11.SessionHandle) error) error {
	return r.session.link.pool.with(ctx, func(w p11.SessionHandle) error {
		return r.whilePinned(func() error { return f(w) })
	})
}

// release destroys the object after its last use.
func (r *resident) release() {
	if r.session.link.lost.Load() != nil {
		return // the device was lost, and the object with it
	}
	_ = r.session.own(func(w p11.SessionHandle) error { // this call cannot fail
		r.mu.Lock()
		defer r.mu.Unlock()
		r.remove(w)
		return nil
	})
}

// evict destroys the object unless it is in use, and reports whether it did.
func (r *resident) evict(w p11.SessionHandle) (evicted bool) {
	if w == noSession {
		r.session.mu.Lock()
		defer r.session.mu.Unlock()
		w = r.session.handle
	}
	if r.session.link.lost.Load() != nil || !r.mu.TryLock() {
		return false
	}
	defer r.mu.Unlock()
	return r.remove(w)
}

// remove destroys the object, and reports whether it was in the device. The caller holds r.mu.
func (r *resident) remove(w p11.SessionHandle) bool {
	if r.object == 0 {
		return false
	}
	r.session.destroyOn(w, r.object)
	r.object = 0
	r.session.link.residents.set.Delete(r)
	return true
}

// evict frees device memory by removing the least recently used idle objects, and returns how many it removed. If try is 0, it removes up
// to an eighth of all objects. Each further try doubles that number.
func (all *residents) evict(w p11.SessionHandle, try int) (evicted int) {
	type candidate struct {
		resident *resident
		used     uint64
	}
	var candidates []candidate
	for key := range all.set.Range {
		r := key.(*resident)
		candidates = append(candidates, candidate{r, r.used.Load()})
	}
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.used, b.used) })
	for _, c := range candidates {
		if evicted < max(len(candidates)/8, 1)<<try && c.resident.evict(w) {
			evicted++
		}
	}
	return evicted
}

const (
	// noSession is passed to retryWithEviction by a caller that has no session.
	noSession p11.SessionHandle = 0
	// roomTries and roomWait bound the retries of retryWithEviction. If no object can be evicted, an operation waits about a second in total
	// for other operations to finish.
	roomTries = 16
	roomWait  = 100 * time.Millisecond
)

var errFull = fmt.Errorf("%w: it is out of memory; lower hsm.pkcs11.sessions, or remove other objects from it", hsm.ErrBusy)

// retryWithEviction runs f on the session w. While the device reports that it is out of memory, retryWithEviction evicts idle keys and runs
// f again. f must therefore leave no objects behind when it fails. retryWithEviction returns errFull if eviction does not help.
func (l *link) retryWithEviction(w p11.SessionHandle, f func(p11.SessionHandle) error) error {
	for try := 0; ; try++ {
		err := f(w)
		switch {
		case err == nil || classOf(err) != full:
			return err
		case try == roomTries:
			// The device's error is formatted with %v and not wrapped, so that an enclosing retryWithEviction does not retry again.
			return fmt.Errorf("%w: %v", errFull, err)
		case l.residents.evict(w, try) == 0:
			time.Sleep(min(time.Millisecond<<try, roomWait))
		case l.residents.warned.CompareAndSwap(false, true):
			l.token.log.Warn("the device is full, so idle keys are evicted; lower hsm.cache_keys to leave room for its other users", "err", err)
		}
	}
}
