package fsm

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// ReserveUse is how a node gets a block of a use budget, or more for the one it has: the right to Want, or at the least to Need, counted
// as spent from now on. The block is bound to the node and its process.
type ReserveUse struct {
	Node    NodeID  `cbor:"1,keyasint,omitempty"`
	Boot    string  `cbor:"2,keyasint,omitempty"`
	Key     KeyID   `cbor:"3,keyasint,omitempty"`
	Version Version `cbor:"4,keyasint,omitempty"` // 0: of the key's budget; else of the version's bound
	// Seq rises with every reservation of the process for the key and version, so that a repeated entry reserves once.
	Seq uint64 `cbor:"5,keyasint,omitempty"`
	// Opened names the block that the node has, by the index of the entry that opened it; 0: none. Used is what it has spent of it.
	Opened uint64 `cbor:"6,keyasint,omitempty"`
	Used   Amount `cbor:"7,keyasint,omitzero"`
	Final  bool   `cbor:"8,keyasint,omitempty"` // it will not spend more of it
	Need   Amount `cbor:"9,keyasint,omitzero"`  // of the first operation that waits; zero: none waits
	// Waiting is what all operations that wait need together.
	Waiting Amount `cbor:"10,keyasint,omitzero"`
	Want    Amount `cbor:"11,keyasint,omitzero"` // how much the node would like to have in hand
	// By is the latest caller who used the key on the node: see noteSpent.
	By Actor `cbor:"12,keyasint,omitempty" level:"3"`
}

func (c ReserveUse) by(s *State, from NodeID) bool { return c.Node == from && s.usesKeys(from) }

// apply is idempotent by its sequence number.
func (c ReserveUse) apply(x *execution) error {
	n, err := x.userOf(c.Node, c.Boot)
	if err != nil {
		return err
	}
	k, err := x.usedKey(c.Key, c.Version)
	if err != nil {
		return err
	}
	for _, a := range []Amount{c.Used, c.Need, c.Waiting, c.Want} {
		if !a.within(MaxUses) {
			return invalid("an amount of %d operations and %d bytes exceeds any usage limit", a.Operations, a.Bytes)
		}
	}
	u := x.state.Ledger().current(k)
	if x.state.Ledger().allowances(k, &u, c.Version)[0].limit.None() {
		return nil // the node has not heard of it yet, and asks no more when it has
	}
	before := u
	a, done := c.settle(x, u.account(c.Version), n, k)
	u = x.state.Ledger().charged(k, u, c.Version, a)
	if !done {
		if a, err = c.reserve(x, a, n, k, x.state.Ledger().allowances(k, &u, c.Version)); err != nil {
			return err
		}
		u = u.withAccount(c.Version, a)
	}
	x.beginLedger()
	u.put(x.state, k.ID)
	x.noteSpent(k, before, u, c.By)
	return nil
}

// settle takes over what the process says of the block it has, and takes for spent what its node's earlier processes had. Done: there
// is nothing to reserve, because the entry is a repetition, or because the process may still be spending a block that has ended.
func (c ReserveUse) settle(x *execution, a UseAccount, n *Node, k *Key) (_ UseAccount, done bool) {
	for i := len(a.Blocks) - 1; i >= 0; i-- {
		if b := a.Blocks[i]; b.Node == n.ID && b.Boot != n.UnsealedBoot {
			a = a.lost(i)
		}
	}
	i := a.find(n.ID, c.Boot)
	if i < 0 {
		return a, false
	}
	b := a.Blocks[i]
	if b.Seq >= c.Seq {
		return a, true
	}
	if b.Opened == c.Opened {
		a = a.settled(i, c.Used)
		if c.Final {
			return a.closed(i), false
		}
	}
	return a, !x.state.Ledger().usable(k, c.Version, b)
}

// reserve grants what all limits allow.
func (c ReserveUse) reserve(x *execution, a UseAccount, n *Node, k *Key, limits []allowance) (UseAccount, error) {
	i := a.find(n.ID, c.Boot)
	b := UseBlock{Node: n.ID, Boot: n.UnsealedBoot, Opened: x.index}
	if i >= 0 {
		b = a.Blocks[i]
	}
	held, nodes := UseAccount{Blocks: a.Blocks}.Total(), uint64(max(1, x.state.nodes.Len()))
	var more Amount
	for i, l := range limits {
		grant, fits := l.grant(held, b.Left(), nodes, c)
		switch {
		case !fits:
			return a, c.exhausted(x, k, l.limit)
		case i == 0:
			more = grant
		default:
			more = more.capped(grant, l.limit.Amount)
		}
	}
	if more == (Amount{}) && c.Need == (Amount{}) {
		return a, refuse(CodeBudget, "too little remains of the usage limit of key %s for a reservation", k.Name)
	}
	b.Reserved, b.Seq = b.Reserved.plus(more), c.Seq
	if i < 0 {
		a.Blocks = append(slices.Clip(a.Blocks), b)
		return a, nil
	}
	return a.with(i, b), nil
}

// grant is what one limit allows a process beside what it has in hand, if that and held, which is in all hands, are to be spent of it.
func (l allowance) grant(held, own Amount, nodes uint64, c ReserveUse) (Amount, bool) {
	total := l.spent.plus(held)
	operations, fits := asking{
		limit: l.limit.Operations, total: total.Operations, own: own.Operations, nodes: nodes, exact: l.limit.Exact,
		need: c.Need.Operations, waits: max(c.Need.Operations, c.Waiting.Operations), want: c.Want.Operations,
	}.grant()
	bytes, fitToo := asking{
		limit: l.limit.Bytes, total: total.Bytes, own: own.Bytes, nodes: nodes, exact: l.limit.Exact,
		need: c.Need.Bytes, waits: max(c.Need.Bytes, c.Waiting.Bytes), want: c.Want.Bytes,
	}.grant()
	return Amount{operations, bytes}, fits && fitToo
}

// exhausted says what is used up and when there is more.
func (c ReserveUse) exhausted(x *execution, k *Key, limit UseLimit) error {
	if c.Version != 0 {
		return refuse(CodeBudget, "key %s version %d has performed as many encryptions as AES-GCM allows under one key with random nonces "+
			"(2^32, NIST SP 800-38D §8.3): rotate it (conclave key rotate)", k.Name, c.Version)
	}
	renewal := "raise it (conclave key limit)"
	if x.state.FeatureLevel() >= presumedLevel && x.state.Ledger().Unaccounted(k) {
		renewal = "release it, since it is held after a restore or recovery (" +
			suggest.Command("conclave key release %s --limits", k.Name) + ")"
	}
	if limit.Per != 0 {
		renewal = "it is renewed at " + stamp(limit.renewal(x.state.now)) + ", or " + renewal
	}
	return refuse(CodeBudget, "the usage limit of key %s (%s) does not allow %s more: %s", k.Name, limit, c.Need.needs(), renewal)
}

// renewal is the end of the window that t lies in.
func (l UseLimit) renewal(t Time) Time { return l.window(t).Add(l.Per) }

func (a Amount) needs() string {
	if a.Bytes == 0 {
		return fmt.Sprintf("%d operations", a.Operations)
	}
	return fmt.Sprintf("%d operations of %d bytes", a.Operations, a.Bytes)
}
