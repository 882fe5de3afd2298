package main

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"testing"

	"github.com/ethereum/go-ethereum/common"

	"github.com/conclave-vault/conclave/interop/rig"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type balances = map[common.Address]int64

// TestAnInterruptionAtAnyStepPaysOnce takes a withdrawal through an approval and a fee bump. Each run is interrupted one step later than
// the previous one, and the ledger then repeats its order and adds one that competes for the nonce.
func TestAnInterruptionAtAnyStepPaysOnce(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func() error{
		"a crash":  func() error { panic(errCrash) },
		"an error": func() error { return errors.New("the connection is lost") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newExchange(t)
			e.tip = lowTip
			var points []string
			for run := int64(1); ; run++ {
				point := e.interruptedRun(run, interrupt)
				if point == "" {
					e.expectChain(uint64(2*run-1), balances{whale: 7 * run, customer: run - 1})
					break
				}
				e.expectChain(uint64(2*run), balances{whale: 7 * run, customer: run})
				points = append(points, point)
			}
			// The approval is asked for, then come the first transaction, its replacement, and the receipt.
			var want []string
			for _, effect := range []string{
				"saving it as signing", "signing", "saving it as queued",
				"saving it as signing", "signing", "saving it as sent", "broadcasting",
				"signing", "saving it as sent", "broadcasting", "saving it as paid",
			} {
				want = append(want, "before "+effect, "after "+effect)
			}
			if !slices.Equal(points, want) {
				t.Errorf("the runs were interrupted at\n%q, want\n%q", points, want)
			}
		})
	}
}

// interruptedRun returns the point at which it was interrupted. That is empty if the withdrawal was paid in fewer steps.
func (e *exchange) interruptedRun(step int64, interrupt func() error) (interrupted string) {
	large, small := fmt.Sprint("large-", step), fmt.Sprint("small-", step)
	e.at = func(point string) error {
		if step--; step != 0 {
			return nil
		}
		interrupted = point
		return interrupt()
	}
	e.order(large, whale, ether(7))
	rig.Eventually(e.t, "the withdrawals", func() error {
		err := e.round()
		if interrupted != "" {
			e.order(large, whale, ether(7))
			e.order(small, customer, ether(1))
		}
		left := must(e.db.unfinished())
		if len(left) == 0 {
			return nil
		}
		// The approvers answer only when the small withdrawal is paid, so the run cannot end if that waits for them.
		if w := left[0]; len(left) == 1 && w.Request != "" {
			if must(e.sdk.GetRequest(e.t.Context(), &vaultpb.GetRequestRequest{Id: w.Request})).GetRequest().GetState() == "waiting" {
				e.approve(large)
			}
		}
		used := must(e.chain.Client().NonceAt(e.t.Context(), e.hot, nil))
		if e.chain.Commit(); slices.ContainsFunc(left, func(w *withdrawal) bool { return w.State == sent && w.Terms.Nonce < used }) {
			e.finalise()
		}
		return fmt.Errorf("after an interruption %s, %+v is left, and the round returned %v", interrupted, left[0], err)
	})
	if w := e.expect(large, paid, ""); len(w.Signed) < 2 || w.Mined == w.Signed[0].Hash() {
		e.t.Fatalf("after an interruption %s, no fee bump was mined: %+v", interrupted, w)
	}
	return interrupted
}

func TestWithdrawalsThatWaitOrFailHoldUpNoOthers(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.order("approved", whale, ether(7))
	e.order("rejected", whale, ether(7))
	e.order("forbidden", customer, ether(6))
	e.order("within-limit", capped, ether(2))
	e.order("beyond-limit", capped, ether(2))
	e.order("beyond-balance", whale, ether(5000))
	e.order("reverts", rejecter, ether(1))
	e.order("small", customer, ether(1))
	e.check(e.round())
	asked := e.signings
	e.check(e.round())
	e.expect("approved", queued, "needs 2 of")
	e.expect("forbidden", failed, "per transaction")
	e.expect("beyond-limit", queued, "has spent 2 of its limit of 3")
	e.expect("beyond-balance", queued, "insufficient funds")
	e.expect("reverts", queued, "reverted")
	if e.signings != asked {
		t.Errorf("the cluster was asked %d more times for withdrawals that wait", e.signings-asked)
	}
	e.finish("small", paid)
	e.expectChain(2, balances{customer: 1, capped: 2, whale: 0})

	e.decide("rejected", "reject --reason unexpected", "alice")
	e.approve("approved")
	e.finish("approved", paid)
	e.expect("rejected", failed, "is rejected")
	if w := e.expect("beyond-limit", queued, "has spent"); w.RetryAt <= limitPause {
		t.Errorf("it was not tried again after the pause: %+v", w)
	}
	e.expectChain(3, balances{customer: 1, capped: 2, whale: 7})
}

func TestAStoppedWalletFailsNoWithdrawal(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	for i, commands := range [][2]string{
		{"conclave key suspend hot --reason test", "conclave key resume hot --reason test"},
		{"conclave deny payouts sign hot --field items.0.id >deny.id", "conclave grant remove $(cat deny.id)"},
	} {
		first, second := fmt.Sprint("first-", i), fmt.Sprint("second-", i)
		e.cluster.Run(t, commands[0])
		e.order(first, customer, ether(1))
		e.order(second, customer, ether(2))
		if err := e.round(); i == 0 { // the wallet has answered, so the nonce is free
			e.expect(first, queued, "is suspended")
		} else if e.expect(first, signing, ""); err == nil {
			t.Errorf("after %s, a round reports nothing", commands[0])
		}
		e.expect(second, queued, "")
		e.cluster.Run(t, commands[1])
		e.finish(second, paid)
	}
	e.expectChain(4, balances{customer: 6})
}

func TestTheChainMayChooseAnEarlierTransaction(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.muted = true
	e.order("w", customer, ether(1))
	for range 40 { // until the fee has reached its limit
		e.check(e.round())
		e.tip = new(big.Int).Lsh(e.tip, 1)
		e.chain.Commit()
	}
	w := e.expect("w", sent, "more than -max-fee")
	if len(w.Signed) < 2 {
		t.Fatalf("the fee was never raised: %+v", w)
	}
	e.check(e.chain.Client().SendTransaction(t.Context(), w.Signed[0]))
	e.chain.Commit()
	if got := e.finish("w", paid).Mined; got != w.Signed[0].Hash() {
		t.Errorf("the service reports the transaction %s, want %s", got, w.Signed[0].Hash())
	}
	e.expectChain(1, balances{customer: 1})
}

func TestAReorganisationPaysOnce(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	parent := e.chain.Commit()
	e.order("w", customer, ether(1))
	e.check(e.round())
	e.chain.Commit()
	e.check(e.round())
	e.expectChain(1, balances{customer: 1})
	e.expect("w", sent, "") // its block is not final
	e.check(e.chain.Fork(parent))
	e.expectChain(0, balances{customer: 0})
	e.finish("w", paid)
	e.expectChain(1, balances{customer: 1})
}

func TestALostDatabasePaysOnce(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.order("old", capped, ether(2))
	e.finish("old", paid)
	e.reopen("empty.db")
	e.order("old", capped, ether(2)) // it also exceeds the limit
	e.order("new", customer, ether(2))
	e.finish("new", paid)
	e.expect("old", duplicate, "was signed already, in transaction 0x")
	e.expectChain(2, balances{capped: 2, customer: 2})
}

func TestAWithdrawalWhoseNonceIsTakenGetsNoOther(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.muted = true
	e.order("lost", customer, ether(1))
	e.check(e.round())
	e.muted = false
	e.reopen("other.db")
	e.order("other", customer, ether(2))
	e.finish("other", paid)
	e.reopen("test.db")
	e.finish("lost", failed)
	e.expect("lost", failed, "has used nonce 0")
	e.expectChain(1, balances{customer: 2})
}

func TestAFeeBumpThatNeedsApprovalKeepsItsNonce(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.tip = lowTip
	e.order("w", customer, ether(1))
	e.check(e.round())
	e.cluster.Run(t, `sed -i 's/per_period: "1000"/&, approval_after: "0"/' rules.yaml; conclave wallet set-rules hot --rules rules.yaml`)
	for range 3 {
		e.finalise()
		e.check(e.round())
	}
	if w := e.expect("w", sent, "the fee was not raised"); w.Request == "" || e.signings != 2 {
		t.Fatalf("after %d calls to sign, it is %+v", e.signings, w)
	}
	e.approve("w")
	e.finish("w", paid)
	e.expectChain(1, balances{customer: 1})
}

func TestARevertedWithdrawalIsNotPaid(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.muted = true
	e.order("w", fickle, ether(1))
	e.check(e.round())
	e.finalise()
	e.muted = false
	e.finish("w", failed)
	e.expect("w", failed, "has reverted")
	e.expectChain(1, balances{fickle: 0})
}

// The cluster has bound the id to a nonce, so the withdrawal could never be paid if an older one took that nonce after the restart.
func TestALostSignatureKeepsItsNonce(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.order("older", whale, ether(7))
	e.check(e.round())
	e.order("newer", customer, ether(1))
	e.loseSignature()
	e.approve("older")
	e.finish("newer", paid)
	e.finish("older", paid)
	e.expectChain(2, balances{customer: 1, whale: 7})
}

func TestALostSignatureKeepsItsNonceDuringASuspension(t *testing.T) {
	t.Parallel()
	e := newExchange(t)
	e.order("w", customer, ether(1))
	e.loseSignature()
	e.cluster.Run(t, "conclave key suspend hot --reason test")
	if e.round() == nil {
		t.Error("a round reports nothing of the suspension")
	}
	e.expect("w", signing, "")
	e.cluster.Run(t, "conclave key resume hot --reason test")
	e.finish("w", paid)
	e.expectChain(1, balances{customer: 1})
}

// loseSignature runs a round that crashes before it saves its first signature.
func (e *exchange) loseSignature() {
	e.t.Helper()
	e.at = func(point string) error {
		if point == "after signing" {
			panic(errCrash)
		}
		return nil
	}
	if err := e.round(); !errors.Is(err, errCrash) {
		e.t.Fatalf("the round returned %v", err)
	}
	e.at = func(string) error { return nil }
}
