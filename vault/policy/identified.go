package policy

import (
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
)

// Identified is a cache for the function Identify. It remembers which callers were accepted, and each result is valid until the next log
// entry is applied. Use it only with the states of one node. The zero value is ready for use, and safe for concurrent use.
type Identified struct {
	// slots is indexed by the first byte of the credential's hash. A collision only causes a cache miss.
	slots [1 << 8]atomic.Pointer[identification]
}

type identification struct {
	who   Principal
	index uint64
}

// Identify returns the same result as the function Identify, from the cache if possible.
func (i *Identified) Identify(s *fsm.State, p Principal) error {
	slot := &i.slots[p.Key[0]]
	p.Call = Call{}
	if last := slot.Load(); last != nil && last.index == s.Applied() && last.who == p {
		return nil
	}
	err := Identify(s, p)
	if err == nil {
		slot.Store(&identification{p, s.Applied()})
	}
	return err
}
