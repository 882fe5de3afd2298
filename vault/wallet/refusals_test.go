package wallet_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
)

func rebuilt(d draft, n int) draft {
	d.slot, d.fee, d.expires = n, int64(n), fsm.TimeOf(time.Now().Add(time.Hour))+fsm.Time(n)
	return d
}

func classOf(err error) fsm.RefusalClass {
	if refusal, is := errors.AsType[*control.WalletError](err); is {
		return refusal.Class
	}
	return ""
}

func TestRebuiltTransactionsAreRecognised(t *testing.T) {
	for _, family := range fsm.Families(fsm.FeatureLevel) {
		t.Run(string(family), func(t *testing.T) {
			c := vaulttest.Start(t)
			h, n := newHotWallet(t, c, family, func(*fsm.WalletRules) {}), c.Node("n1")
			sign := func(r wallet.Request) (wallet.Signed, error) { return n.Wallets.Sign(t.Context(), c.Admin, r) }

			// Concurrent duplicates pass the node's check together, and the state machine then finds the limit full.
			var group sync.WaitGroup
			errs := make([]error, 8)
			for i := range errs {
				r := h.request(rebuilt(draft{coins: 2}, i), "w-1")
				group.Go(func() { _, errs[i] = sign(r) })
			}
			group.Wait()
			var winners []int
			for i, err := range errs {
				if err == nil {
					winners = append(winners, i)
				} else if classOf(err) != fsm.RefusedSignedAlready {
					t.Errorf("a duplicate is told %q: %v", classOf(err), err)
				}
			}
			if len(winners) != 1 {
				t.Fatalf("the deliveries %v were signed", winners)
			}

			second, err := sign(h.request(rebuilt(draft{coins: 1}, winners[0]), "w-2"))
			if noError(t, err); strings.Contains(fmt.Sprint(second.Warnings), "is used already") != family.Replaces() {
				t.Errorf("a second withdrawal at the same nonce or input has the warnings %q", second.Warnings)
			}

			for i, coins := range []int64{1, 1, 1, 2} {
				_, err := sign(h.request(rebuilt(draft{coins: coins, unsupported: true}, i), ""))
				if stopped := n.Replica.State().Wallets().Of("hot").Stopped; classOf(err) != fsm.RefusedNever || stopped != (coins == 2) {
					t.Fatalf("after refusal %d, stopped is %t: %v", i+1, stopped, err)
				}
			}
		})
	}
}

func TestRebuiltAttemptsWithTheirOwnIDsCountOnce(t *testing.T) {
	for _, family := range []fsm.Family{fsm.Tron, fsm.Solana} {
		t.Run(string(family), func(t *testing.T) {
			c := vaulttest.Start(t)
			h := newHotWallet(t, c, family, func(r *fsm.WalletRules) {
				r.StopAfterRefusals, r.Chains[0].Limits[0].PerTransaction = 3, "1"
			})
			n := c.Node("n1")
			for i, d := range []draft{{coins: 2}, {coins: 1, unsupported: true}, {coins: 3}} {
				for attempt := range 3 {
					_, err := n.Wallets.Sign(t.Context(), c.Admin, h.request(rebuilt(d, attempt), fmt.Sprintf("w-%d.%d", i, attempt)))
					if stopped := n.Replica.State().Wallets().Of("hot").Stopped; classOf(err) != fsm.RefusedNever || stopped != (i == 2) {
						t.Fatalf("after attempt %d of withdrawal %d, stopped is %t: %v", attempt, i, stopped, err)
					}
				}
			}
		})
	}
}

func TestApproversAreWarnedOfAUsedNonce(t *testing.T) {
	s := newSimulation(t, fsm.Ethereum)
	n := s.cluster.Node("n1")
	first, err := n.Wallets.Sign(t.Context(), s.cluster.Admin, s.request(draft{coins: 1}, "w-1"))
	noError(t, err)
	_, err = n.Wallets.Sign(t.Context(), s.cluster.Admin, s.request(draft{coins: 2}, "w-2"))
	if classOf(err) != fsm.RefusedLater || !strings.Contains(err.Error(), "nonce 0 is used already") {
		t.Fatalf("the caller is told %q: %v", classOf(err), err)
	}
	if shown := n.Replica.State().Approvals().Requests()[0].Warnings; !strings.Contains(fmt.Sprint(shown), first.ID) {
		t.Errorf("the request has the warnings %q", shown)
	}
}
