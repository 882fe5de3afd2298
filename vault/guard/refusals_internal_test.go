package guard

import (
	"context"
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// A sweep can close a block, a loan or an account after an operation has found it.
func TestNothingIsChargedToWhatWasClosed(t *testing.T) {
	for _, closed := range []bool{false, true} {
		b := onCredit()
		b.closed.Store(closed)
		if b.take(oneOperation) == closed {
			t.Errorf("closed %t: the block has spent %+v", closed, b.used())
		}

		a := newAccount(accountID{})
		a.dead.Store(closed)
		for name, found := range map[string]accounts{"usage limit": {limit: a}, "bound": {bound: a}} {
			if found.forgotten() != closed {
				t.Errorf("closed %t: the account of a %s is looked up again: %t", closed, name, !closed)
			}
		}

		d := &decision{sel: Selected{Key: &fsm.Key{}, Version: &fsm.KeyVersion{Version: 1}}, accounts: accounts{tally: &tally{}}}
		d.accounts.tally.loan.owed.Store(1)
		if closed {
			d.accounts.tally.loan.close()
		}
		g := &Guard{ledger: newLedger("n1", "boot")}
		if borrowed := g.chargeToLoan(verdict{decision: d}) == nil; borrowed == closed {
			t.Errorf("closed %t: the loan was charged: %t", closed, borrowed)
		}
	}
}

func TestACallerWhoStopsWaitingTakesNoTurn(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	g := &Guard{ledger: newLedger("n1", "boot"), cfg: Config{State: fsm.New().State}}
	a := newAccount(accountID{})
	a.block.Store(onCredit())
	for name, c := range map[string]struct {
		turn *turn
		call func() error
	}{
		"reserving": {&a.busy, func() error { return g.fund(ctx, a, oneOperation) }},
		"repaying":  {&g.ledger.repaying, func() error { return g.repay(ctx, (*loan).countIdleSweep, nil) }},
		"recording": {&g.ledger.recording, func() error { return g.recordUses(ctx, func() []fsm.UsedVersion { return nil }, nil) }},
	} {
		if err := c.call(); err != nil || !c.turn.try() {
			t.Fatalf("%s with a free turn: %v", name, err)
		}
		if err := c.call(); !errors.Is(err, context.Canceled) || c.turn.try() {
			t.Errorf("%s during another caller's turn: %v", name, err)
		}
	}
}

func TestWhichRecordsMustBeDurable(t *testing.T) {
	buffered := &fsm.Class{UsageLog: fsm.UsageBuffered}
	for _, c := range []struct {
		class   *fsm.Class
		op      fsm.Action
		durable bool
	}{{buffered, fsm.OpDecrypt, false}, {buffered, fsm.OpTangRecover, true}, {nil, fsm.OpDecrypt, true}} {
		v := verdict{decision: &decision{class: c.class, req: Request{Op: c.op}}}
		if got := v.durable(); got != c.durable {
			t.Errorf("%s in class %+v: durable %t", c.op, c.class, got)
		}
	}
}
