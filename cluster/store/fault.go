package store

import (
	"fmt"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/internal/descriptors"
	"github.com/conclave-vault/conclave/internal/space"
)

// Fault latches the first failure of a disk. Its zero value is not usable; see NewFault.
type Fault struct {
	disk *space.Disk

	mu     sync.Mutex
	err    error
	failed chan struct{}
	begun  map[*time.Time]bool // writes under way, by when they began
}

// hangTime is how long a write may take before the disk counts as one that hangs. A slow one takes seconds for an fsync.
const hangTime = 10 * time.Second

// Hangs returns for how long the disk has not answered; 0 if that is not too long yet.
func (f *Fault) Hangs() time.Duration {
	if d := f.Waiting(); d > hangTime {
		return d
	}
	return 0
}

// Waiting returns the age of the oldest write that is under way.
func (f *Fault) Waiting() (longest time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for began := range f.begun {
		longest = max(longest, time.Since(*began))
	}
	return longest
}

// write has the disk do it, and notes since when. Snapshots may take long: there is much in them, and nobody waits.
func (f *Fault) write(leave space.Share, do func() error) error {
	if leave != space.All {
		began := time.Now()
		f.mu.Lock()
		f.begun[&began] = true
		f.mu.Unlock()
		defer func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			delete(f.begun, &began)
		}()
	}
	return f.disk.Write(leave, do)
}

// NewFault returns a latch that has seen no failure. What meets a full disk is given of the reserve of disk, which may be nil.
func NewFault(disk *space.Disk) *Fault {
	return &Fault{disk: disk, failed: make(chan struct{}), begun: make(map[*time.Time]bool)}
}

// Failed is closed by the first failure.
func (f *Fault) Failed() <-chan struct{} { return f.failed }

// Err returns the first failure, nil before it.
func (f *Fault) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// trip latches err and returns it with what was being done.
func (f *Fault) trip(doing string, err error) error {
	err = fmt.Errorf("%s: %w", doing, err)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = err
		close(f.failed)
	}
	return err
}

// guard runs do unless the disk has failed before, and latches its error.
func (f *Fault) guard(doing string, do func() error) error {
	if err := f.Err(); err != nil {
		return err
	}
	if err := f.write(space.Vital, do); err != nil {
		return f.trip(doing, err)
	}
	return nil
}

// refusable is guard for what raft tries again by itself: a lack of space or of descriptors is no failure of the disk.
func (f *Fault) refusable(leave space.Share, doing string, do func() error) error {
	if err := f.Err(); err != nil {
		return err
	}
	err := f.write(leave, do)
	if err == nil || space.Full(err) || descriptors.IsExhausted(err) {
		return err
	}
	return f.trip(doing, err)
}
