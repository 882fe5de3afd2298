package guard

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/conclave-vault/conclave/fsm"
)

// loan counts the first encryptions that this process makes with a key version. A process may make a few (fsm.GCMCredit) before it reserves
// a block of the version's encryption limit from the cluster. In a large catalog most versions never exceed that credit, so a loan saves
// them both the reservation and the memory of an account. If an account is opened later, it takes over the count, and the loan is closed.
type loan struct {
	// owed is the number of encryptions that have not been reported to the cluster yet, or loanClosed.
	owed atomic.Int32
	// before is the value of owed at the last sweep, and idle is the number of sweeps for which that value has not changed. The
	// ledger's lock guards both.
	before, idle int32
}

const loanClosed = -1

func (n *loan) closed() bool { return n.owed.Load() == loanClosed }

// close ends the loan, so that an account can take over its count. It returns a block in which the unreported encryptions are already
// marked as spent, or nil if there are none.
func (n *loan) close() *block {
	owed := n.owed.Swap(loanClosed)
	if owed <= 0 {
		return nil
	}
	b := onCredit()
	b.spentOperations.Store(uint64(owed))
	return b
}

// closeIfRepaid closes the loan if all its encryptions have been reported. It returns true if the loan is now closed, and can be forgotten.
func (n *loan) closeIfRepaid() bool { return n.owed.CompareAndSwap(0, loanClosed) || n.closed() }

// reduce subtracts encryptions from the loan, because they have been reported to the cluster or did not happen. If the loan was closed
// meanwhile, reduce does nothing. The account that took over then counts too many encryptions, which is safe.
func (n *loan) reduce(by int32) {
	for owed := n.owed.Load(); owed > 0 && !n.owed.CompareAndSwap(owed, max(owed-by, 0)); owed = n.owed.Load() {
	}
}

// countIdleSweep is called at each sweep. It returns true once the loan has been unused for so many sweeps that its encryptions should
// be reported to the cluster.
func (n *loan) countIdleSweep() bool {
	if owed := n.owed.Load(); owed != n.before || owed <= 0 {
		n.before, n.idle = owed, 0
		return false
	}
	n.idle++
	return n.idle >= idleBoundSweeps
}

// chargeToLoan tries to charge one encryption to the key version's loan, and returns nil if it succeeds. If the version has no credit left,
// borrow returns the version's account, to which this and all later encryptions must be charged.
func (g *Guard) chargeToLoan(v verdict) *account {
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

// debt is a snapshot of a loan that is about to be reported to the cluster. It holds the number of encryptions to report.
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

// repay reports to the cluster the encryptions of each loan for which due returns true. A loan is reduced only after the cluster has
// applied the report, so a node that is cut off gets no further credit.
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
