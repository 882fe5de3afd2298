package guard

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// decisions remembers permissions, never refusals. Every restriction, of whatever kind, ends all of them; and, because a rotation
// changes which version is meant, for as long as the records that it rests on are the same: those by which the caller is known (policy.Grounds), the key, its class, and the
// cluster's id; fsm replaces a record when anything about it changes. It is a table with one place for each hash: a collision costs a decision made again, and nothing else.
type decisions struct {
	seed  maphash.Seed
	slots []atomic.Pointer[decision]
}

// decisionSlots take 32 KiB, and about 1 KiB for each that is used: a decision keeps its key unpacked.
const decisionSlots = 1 << 12

type decision struct {
	req      Request
	sel      Selected
	class    *fsm.Class
	caller   policy.Grounds
	cluster  string
	accounts accounts
	// remembered: it holds for any call with the same question.
	remembered bool
	// restriction is the last one that the state had.
	restriction uint64
	index       atomic.Uint64 // of the latest state for which it is known to hold
}

// verdict is a permission and the state that gave it. It is small, because every use passes some around.
type verdict struct {
	*decision
	state *fsm.State
	rests lease.Lease // what it rests on beside the state; the zero Lease: on no clock
}

// selected is what a caller is told.
func (v verdict) selected() Selected {
	sel := v.sel
	sel.Index = v.state.Applied()
	return sel
}

func newDecisions() decisions {
	return decisions{seed: maphash.MakeSeed(), slots: make([]atomic.Pointer[decision], decisionSlots)}
}

// find returns a decision that answers a question under a state, or else the slot for one. Callers choose key names, so the hash is seeded.
func (d *decisions) find(s *fsm.State, req *Request) (*decision, *atomic.Pointer[decision]) {
	h := maphash.String(d.seed, string(req.Name)) ^ bits.RotateLeft64(maphash.String(d.seed, req.Caller.Serial), 17) ^ bits.RotateLeft64(maphash.String(d.seed, string(req.Op)), 31)
	own := &d.slots[(h^uint64(req.Version)<<4)%decisionSlots]
	for _, slot := range [...]*atomic.Pointer[decision]{&d.slots[h%decisionSlots], own} { // the first is that of the primary version
		if found := slot.Load(); found != nil && found.answers(*req) && found.holds(s) {
			return found, nil
		}
	}
	return nil, own
}

// answers reports whether the decision is about a question. One about the primary version is also about that version by its number,
// which is how the second check asks.
func (d *decision) answers(question Request) bool {
	if question.Version == d.sel.Version.Version {
		question.Version = d.req.Version
	}
	return d.req == question
}

// holds reports whether the decision is one for this state.
func (d *decision) holds(s *fsm.State) bool {
	if d.accounts.forgotten() {
		return false
	}
	index := s.Applied()
	if d.index.Load() == index {
		return true
	}
	if d.restriction != s.Barriers().LastRestriction() || d.sel.Key != s.KeyRecord(d.req.Name) ||
		d.class != s.Classes().Record(d.sel.Key.Class) || d.caller != policy.GroundsOf(s, d.req.Caller) || d.cluster != s.ClusterID() {
		return false
	}
	d.index.Store(index)
	return true
}

// dropOutdated removes the decisions that no longer hold. Each keeps the record of its key in memory, with all versions, and the slot
// of an expired session or a former version may not be needed again for months.
func (d *decisions) dropOutdated(s *fsm.State) {
	for i := range d.slots {
		if found := d.slots[i].Load(); found != nil && !found.holds(s) {
			d.slots[i].CompareAndSwap(found, nil)
		}
	}
}

// audit looks whether a remembered permission would be given again. Tests have one.
var audit func(*Guard, *fsm.State, Request)

// refusedMode is the mode of a key whose state forbids a use: under LeaseStrict that is an answer without a lease, too. Who may not
// know the key gets the same answer as for none.
func refusedMode(s *fsm.State, req Request, err error) fsm.LeaseMode {
	if Forbids(err) {
		return leaseMode(s, s.KeyRecord(req.Name).Class)
	}
	return fsm.LeaseLeased
}

// decided is decide, remembered. Without an error there is a decision.
func (g *Guard) decided(s *fsm.State, req Request) (verdict, fsm.LeaseMode, error) {
	question := req.question()
	d, slot := g.decisions.find(s, &question)
	if d != nil {
		if audit != nil {
			audit(g, s, req)
		}
		return verdict{decision: d, state: s}, d.sel.mode, nil
	}
	sel, err := g.decide(s, req)
	if err != nil {
		return verdict{}, refusedMode(s, req, err), err
	}
	d = &decision{
		req: question, sel: sel, class: s.Classes().Record(sel.Key.Class),
		caller: policy.GroundsOf(s, req.Caller), cluster: s.ClusterID(), accounts: g.ledger.of(s, req.Op, sel), restriction: s.Barriers().LastRestriction(),
	}
	d.index.Store(s.Applied())
	if req.Reason == "" && !sel.conditional && d.caller != (policy.Grounds{}) { // a reason is written once and would only fill the table
		d.remembered = true
		slot.Store(d)
	}
	return verdict{decision: d, state: s}, sel.mode, nil
}
