package guard_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// borrower is a node with one AES key.
type borrower struct {
	*counted
	t *testing.T
}

func newBorrower(t *testing.T) borrower {
	n := newNode(t)
	n.create("aes", hsm.AES256GCM, "")
	return borrower{n.counting(t), t}
}

func (b borrower) encrypt(times int) {
	b.t.Helper()
	for range times {
		want(b.t, b.use(fsm.OpEncrypt, "aes"), nil)
	}
}

// idle runs the sweeps of a period, and returns the error of the last.
func (b borrower) idle(period time.Duration, report func(context.Context, fsm.Command) error) (err error) {
	for range period / guard.SweepEvery {
		err = b.guard.Sweep(b.t.Context(), time.Now().Add(fsm.LastUseWithin), report)
	}
	return err
}

func (b borrower) wantReported(wanted uint64, when string) {
	b.t.Helper()
	s := b.machine.State()
	if got := s.Ledger().Uses(*s.KeyRecord("aes")).Versions[0].Encryptions; got != wanted {
		b.t.Errorf("%s, the cluster knows of %d encryptions, want %d", when, got, wanted)
	}
}

func TestAFewEncryptionsAreReportedOnce(t *testing.T) {
	b := newBorrower(t)
	b.encrypt(3)
	want(t, b.idle(9*time.Minute, b.say), nil)
	b.wantReported(0, "while the key may be used again")
	want(t, b.idle(2*time.Minute, func(ctx context.Context, cmd fsm.Command) error {
		if _, is := cmd.(fsm.ReturnUse); is {
			b.encrypt(2)
		}
		return b.say(ctx, cmd)
	}), nil)
	b.wantReported(3, "after a pause")
	want(t, b.idle(time.Hour, b.say), nil)
	b.wantReported(5, "with those made during the report")
	b.encrypt(4) // the version was forgotten meanwhile
	for range 2 {
		want(t, b.guard.Return(t.Context(), b.say), nil)
		b.wantReported(9, "after a stop")
	}
	if b.reserved != 0 || len(b.later) != 0 {
		t.Error("a block was reserved for a few encryptions")
	}
}

func TestCreditIsNotRenewedWithoutAReport(t *testing.T) {
	b := newBorrower(t)
	b.fails = guard.ErrUnavailable
	b.encrypt(10)
	want(t, b.idle(guard.SweepEvery, b.say), nil) // the last use is known, so only the count keeps the version in memory
	want(t, b.idle(time.Hour, func(context.Context, fsm.Command) error { return guard.ErrUnavailable }), guard.ErrUnavailable)
	var done atomic.Uint64
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for range fsm.GCMCredit / 4 {
				if b.use(fsm.OpEncrypt, "aes") == nil {
					done.Add(1)
				}
			}
		})
	}
	callers.Wait()
	if got := 10 + done.Load(); got != fsm.GCMCredit {
		t.Errorf("%d encryptions were made on a credit of %d", got, fsm.GCMCredit)
	}
	want(t, b.guard.Return(t.Context(), b.say), nil)
	b.wantReported(fsm.GCMCredit, "after a stop")
}
