package guard

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// ledger is what this process knows of the use of keys: blocks of use budgets, and which versions were used lately.
type ledger struct {
	node fsm.NodeID
	boot string

	mu       sync.Mutex
	accounts map[accountID]*account
	tallies  map[accountID]*tally
	// recovered has the uses from before a restart, until applyRecoveredUses has looked at them.
	recovered map[accountID][]usage.LastUse

	repaying  turn // held while loans are reported
	recording turn // held from taking uses out of the tallies until they are committed or put back
}

// tally says that a version was used since somebody looked.
type tally struct {
	last  atomic.Int64  // when, Unix milliseconds; 0: it was not
	count atomic.Uint64 // uses that no report has told yet, where the class rotates by them
	told  fsm.Time      // the last use that the state had when a sweep last looked
	dead  atomic.Bool
	idle  int32 // sweeps
	loan  loan

	// See fsm.UsedVersion for these three.
	wrote, rewrapped atomic.Int64
	by               atomic.Pointer[fsm.Actor]

	urgent atomic.Bool // the next sweep reports it
}

// pending reports whether the tally has anything to report.
func (t *tally) pending() bool { return t.last.Load() != 0 || t.count.Load() != 0 || t.moved() }

// moved reports whether the tally has a late write or a rewrap, for which no later use can stand.
func (t *tally) moved() bool { return t.wrote.Load() != 0 || t.rewrapped.Load() != 0 }

// note takes the time of a use, unless a later one is known.
func (t *tally) note(at int64) { advance(&t.last, at) }

func advance(latest *atomic.Int64, at int64) {
	for old := latest.Load(); old < at && !latest.CompareAndSwap(old, at); {
		old = latest.Load()
	}
}

func newLedger(node fsm.NodeID, boot string) *ledger {
	return &ledger{
		node: node, boot: boot,
		accounts: map[accountID]*account{}, tallies: map[accountID]*tally{}, recovered: map[accountID][]usage.LastUse{},
	}
}

// tallyOf finds or opens a tally; mu is held.
func (l *ledger) tallyOf(id accountID) *tally {
	t := l.tallies[id]
	if t == nil {
		t = &tally{}
		l.tallies[id] = t
	}
	return t
}

// accounts are what an operation is charged to; nil where nothing limits it.
type accounts struct {
	limit, bound *account
	tally        *tally
	counted      bool // in the tally
	borrows      bool // the tally's loan stands in for bound
}

// forgotten reports that one of them has been dropped, so that they must be looked up again.
func (a accounts) forgotten() bool {
	if a.borrows && a.tally.loan.closed() {
		return true
	}
	return a.tally != nil && a.tally.dead.Load() || a.limit != nil && a.limit.dead.Load() || a.bound != nil && a.bound.dead.Load()
}

// of finds or opens the accounts of an operation under a state.
func (l *ledger) of(s *fsm.State, op fsm.Action, sel Selected) accounts {
	k := sel.Key
	var a accounts
	l.mu.Lock()
	defer l.mu.Unlock()
	id := accountID{k.ID, sel.Version.Version}
	a.tally = l.tallyOf(id)
	a.counted = op.CountsAsUse() && s.Ledger().CountsForRotation(k)
	if op.CountsAsUse() && !s.Ledger().Limit(k).None() {
		a.limit = l.open(accountID{key: k.ID})
	}
	if op.CountsAsInvocation() && fsm.BoundsInvocations(k.Algorithm) {
		if a.borrows = l.accounts[id] == nil && !a.tally.loan.closed(); !a.borrows {
			a.bound = l.open(id)
		}
	}
	return a
}

// open finds or opens an account; mu is held. A new account takes over the loan of its version.
func (l *ledger) open(id accountID) *account {
	a := l.accounts[id]
	if a == nil {
		a = newAccount(id)
		l.accounts[id] = a
		if t := l.tallies[id]; t != nil {
			a.block.Store(t.loan.close())
		}
	}
	return a
}

// charge is what an operation has spent, of which blocks.
type charge struct {
	limit, bound *block
	loan         *loan
	amount       fsm.Amount
}

// oneOperation is what the bound of AES-GCM counts.
var oneOperation = fsm.Amount{Operations: 1}

// refund gives it back: only for an operation that did not reach the HSM.
func (c charge) refund() {
	if c.limit != nil {
		c.limit.give(c.amount)
	}
	if c.bound != nil {
		c.bound.give(oneOperation)
	}
	if c.loan != nil {
		c.loan.reduce(1)
	}
}

// charge spends from memory. If that is not possible it returns the account that has too little in hand.
func (g *Guard) charge(v verdict, bytes uint64) (charge, *account) {
	c := charge{amount: fsm.Amount{Operations: 1, Bytes: bytes}}
	if a := v.accounts.limit; a != nil {
		if c.limit = g.spend(v.state, a, c.amount); c.limit == nil {
			return c, a
		}
		a.spentBy(&v.req.Caller.ID)
	}
	if a := v.accounts.bound; a != nil {
		if c.bound = g.spend(v.state, a, oneOperation); c.bound == nil {
			c.refund()
			return c, a
		}
	}
	if v.accounts.borrows {
		if short := g.chargeToLoan(v); short != nil {
			c.refund()
			return c, short
		}
		c.loan = &v.accounts.tally.loan
	}
	if v.accounts.counted {
		v.accounts.tally.count.Add(1)
	}
	return c, nil
}

func (g *Guard) spend(s *fsm.State, a *account, need fsm.Amount) *block {
	b := a.block.Load()
	if b == nil || !g.ledger.usable(s, a, b) || !b.take(need) {
		return nil
	}
	if b.runsLow() && !a.dry.Load() {
		g.refill(a)
	}
	return b
}

// covers reports whether the charge that was made before the HSM call is still valid in the state of the second check. If the limit was lowered in
// between, the block is void: what was spent from it may exceed the new limit. So the result is not released, and the operation is charged and done again.
func (g *Guard) covers(c charge, second verdict) bool {
	a := second.accounts.limit
	return a == nil || c.limit != nil && g.ledger.usable(second.state, a, c.limit)
}

// refill gets more in the background, so that no operation waits for it.
func (g *Guard) refill(a *account) {
	if a.refilling.Load() || g.cfg.Background == nil || !a.refilling.CompareAndSwap(false, true) {
		return
	}
	queued := g.cfg.Background(func(ctx context.Context) {
		defer a.refilling.Store(false)
		if !a.busy.try() {
			return // somebody waits for more already
		}
		defer a.busy.unlock()
		a.refills.Add(1)
		if err := g.reserve(ctx, a, fsm.Amount{}); err != nil {
			a.dry.Store(true)
		}
	})
	if !queued {
		a.refilling.Store(false)
	}
}
