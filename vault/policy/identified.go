package policy

import (
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
)

// Identified caches the callers that Identify has accepted, until the next log entry. Use it only with the states
// of one node. The zero value is ready for use, and safe for concurrent use.
type Identified struct {
	slots [1 << 8]atomic.Pointer[identification] // by a byte of the credential's hash; a collision only costs a lookup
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
