package guard

import (
	"iter"
	"sync"
)

// walkStep is how many entries a walk visits at a time. That takes a few milliseconds, even if each needs a search of the state.
const walkStep = 1024

// walk yields the entries of a map while it holds the map's lock, which it releases between steps. Key operations wait for the ledger's
// lock, and a million keys can be in use. As in any range over a map, an entry that is added meanwhile may be left out.
func walk[T any](lock sync.Locker, entries map[accountID]*T) iter.Seq2[accountID, *T] {
	return func(yield func(accountID, *T) bool) {
		lock.Lock()
		defer lock.Unlock()
		visited := 0
		for id, entry := range entries {
			if !yield(id, entry) {
				return
			}
			if visited++; visited%walkStep == 0 {
				lock.Unlock()
				lock.Lock()
			}
		}
	}
}
