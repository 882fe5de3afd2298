package guard

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
)

// loan counts the first encryptions that a version makes on credit (fsm.GCMCredit). In a large catalog most versions never exceed that
// credit, so they need neither an account nor a block. When an account is opened, it takes over the count and the loan is closed.
type loan struct {
	owed         atomic.Int32 // encryptions that the cluster has not been told of, or loanClosed
	before, idle int32        // what was owed at the last sweep, and for how many sweeps; under the ledger's lock
}

const loanClosed = -1

func (n *loan) closed() bool { return n.owed.Load() == loanClosed }

// close closes the loan. It returns a block of credit in which the owed encryptions count as spent, or nil if nothing was owed.
func (n *loan) close() *block {
	owed := n.owed.Swap(loanClosed)
	if owed <= 0 {
		return nil
	}
	b := onCredit()
	b.spentOperations.Store(uint64(owed))
	return b
}

// closeIfRepaid reports whether the loan can be forgotten.
func (n *loan) closeIfRepaid() bool { return n.owed.CompareAndSwap(0, loanClosed) || n.closed() }

// reduce takes back encryptions that were reported or did not happen. If the loan was closed meanwhile, its account counts too many,
// which is the safe side.
func (n *loan) reduce(by int32) {
	for owed := n.owed.Load(); owed > 0 && !n.owed.CompareAndSwap(owed, max(owed-by, 0)); owed = n.owed.Load() {
	}
}

// countIdleSweep counts a sweep, and reports whether the loan has been unused for long enough to be reported.
func (n *loan) countIdleSweep() bool {
	if owed := n.owed.Load(); owed != n.before || owed <= 0 {
		n.before, n.idle = owed, 0
		return false
	}
	n.idle++
	return n.idle >= idleBoundSweeps
}

// borrow charges one encryption to its version's loan and returns nil. If that is not possible, it returns the
// account that must be used from now on.
func (g *Guard) borrow(v verdict) *account {
	id, n := accountID{v.sel.Key.ID, v.sel.Version.Version}, &v.accounts.tally.loan
	for owed := n.owed.Load(); owed != loanClosed && owed < creditUnreserved; owed = n.owed.Load() {
		if owed == 0 && !g.creditworthy(v.state, id) {
			break
		}
		if n.owed.CompareAndSwap(owed, owed+1) {
			return nil
		}
	}
	g.ledger.mu.Lock()
	defer g.ledger.mu.Unlock()
	return g.ledger.open(id)
}

// debt is what a loan owed when it was found to be due.
type debt struct {
	id   accountID
	loan *loan
	owed int32
}

func (l *ledger) debts(due func(*loan) bool) []debt {
	return walk(&l.mu, l.tallies, func(id accountID, t *tally) (debt, bool) {
		owed := t.loan.owed.Load()
		return debt{id, &t.loan, owed}, due(&t.loan) && owed > 0
	})
}

// repay reports the loans that are due. They stay owed until the report is applied, so a node that is cut off gets no further credit.
func (g *Guard) repay(ctx context.Context, due func(*loan) bool, report func(context.Context, fsm.Command) error) error {
	if err := g.ledger.repaying.take(ctx); err != nil {
		return err
	}
	defer g.ledger.repaying.unlock()
	all := g.ledger.debts(due)
	slices.SortFunc(all, func(a, b debt) int { return cmp.Compare(a.id.key, b.id.key) }) // see recordUses
	for debts := range slices.Chunk(all, maxItems) {
		blocks := make([]fsm.UsedBlock, len(debts))
		for i, d := range debts {
			blocks[i] = fsm.UsedBlock{Key: d.id.key, Version: d.id.version, Used: fsm.Amount{Operations: uint64(d.owed)}}
		}
		if err := report(ctx, fsm.ReturnUse{Node: g.ledger.node, Boot: g.ledger.boot, Blocks: blocks}); err != nil {
			return err
		}
		for _, d := range debts {
			d.loan.reduce(d.owed)
		}
	}
	return nil
}
