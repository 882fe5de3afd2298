package guard

import "sync"

// walkStep is how many entries a walk visits at a time. That takes a few milliseconds, even if each needs a search of the state.
const walkStep = 1024

// walk calls pick for the entries of a map under the map's lock, and returns the results that pick selects. It releases the lock between
// steps, because key operations wait for it and a million keys can be in use. An entry that is added meanwhile may be left out.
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
			all, step = append(all, step...), step[:0] // growing a long slice is slow too
			lock.Lock()
		}
	}
	lock.Unlock()
	return append(all, step...)
}
