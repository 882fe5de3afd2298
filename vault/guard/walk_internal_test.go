package guard

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// contendedLock runs a waiter whenever it is released.
type contendedLock struct {
	held   bool
	waiter func()
}

func (l *contendedLock) Lock() { l.held = true }

func (l *contendedLock) Unlock() {
	l.held = false
	l.waiter()
}

func addTallies(to map[accountID]*tally, n int, version fsm.Version) {
	for range n {
		to[accountID{fsm.KeyID(fmt.Sprint(len(to))), version}] = &tally{}
	}
}

func TestAWalkLetsOperationsInAndMissesNothing(t *testing.T) {
	const present, added = 1, 2
	tallies, inStep := map[accountID]*tally{}, 0
	addTallies(tallies, 5*walkStep, present)
	lock := &contendedLock{waiter: func() {
		inStep = 0
		addTallies(tallies, walkStep/2, added)
	}}
	picked := walk(lock, tallies, func(id accountID, _ *tally) (accountID, bool) {
		if inStep++; !lock.held || inStep > walkStep {
			t.Fatalf("entry %d of a step; the lock is held: %t", inStep, lock.held)
		}
		return id, id.version == present
	})
	visits := map[accountID]int{}
	for _, id := range picked {
		visits[id]++
	}
	for id := range tallies {
		if visits[id] > 1 || (visits[id] == 1) != (id.version == present) {
			t.Fatalf("%v was returned %d times", id, visits[id])
		}
	}
	if lock.held {
		t.Error("the walk kept the lock")
	}
}

// BenchmarkSweepDelay reports the longest wait for the ledger's lock while a node sweeps a million keys that were just used.
func BenchmarkSweepDelay(b *testing.B) {
	l, state := newLedger("n1", "boot"), fsm.New().State()
	addTallies(l.tallies, fsm.MaxKeys, 1)
	var longest time.Duration
	var done atomic.Bool
	var user sync.WaitGroup
	user.Go(func() {
		for tick := time.Tick(time.Millisecond); !done.Load(); <-tick {
			began := time.Now()
			l.mu.Lock()
			longest = max(longest, time.Since(began))
			l.mu.Unlock()
		}
	})
	for b.Loop() {
		now := time.Now()
		for _, t := range l.tallies {
			t.note(now.UnixMilli())
		}
		l.due(state, now)
		l.debts((*loan).countIdleSweep)
	}
	done.Store(true)
	user.Wait()
	b.ReportMetric(longest.Seconds()*1000, "wait-ms")
}
