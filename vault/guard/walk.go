package guard

import "sync"

// walkStep is how many map entries walk visits before it releases the lock. That many take a few milliseconds, even if each entry
// needs a lookup in the state.
const walkStep = 1024

// walk calls pick for each entry of a map while holding the map's lock, and collects the results for which pick returns true. It releases
// the lock after every walkStep entries, because the map can have a million entries and key operations need the same lock. An entry that is
// added during the walk may be missed.
func walk[T, R any](lock sync.Locker, entries map[accountID]*T, pick func(accountID, *T) (R, bool)) []R {
	var all, step []R
	visited := 0
	lock.Lock()
	for id, entry := range entries {
		if result, picked := pick(id, entry); picked {
			step = append(step, result)
		}
		if visited++; visited%walkStep == 0 {
			lock.Unlock()
			all, step = append(all, step...), step[:0] // done without the lock, because growing a long slice is slow
			lock.Lock()
		}
	}
	lock.Unlock()
	return append(all, step...)
}
