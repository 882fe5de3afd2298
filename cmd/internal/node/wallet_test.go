package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/wallet"
)

func etherPerDay(limit int) fsm.WalletRules {
	return fsm.WalletRules{Period: 24 * time.Hour, Chains: []fsm.ChainRules{{
		ChainID: 1, Fees: fsm.FeeRules{PerTransaction: "1", PerPeriod: "1000"},
		Limits: []fsm.Limit{{Asset: "ETH", To: []string{fsm.ToAny}, PerPeriod: fsm.Decimal(fmt.Sprint(limit))}},
	}}}
}

func (w *world) createWallet(p *process, name fsm.KeyName, limit int) {
	w.t.Helper()
	spec := wallet.Spec{Chain: fsm.Ethereum, Rules: etherPerDay(limit)}
	_, err := p.vault.Keys.CreateWallet(w.ctx(), w.admin, request(), vault.NewKey{Name: name}, spec, vault.Wrapped{})
	w.must(err)
}

// withdraw has a node sign a transfer of whole ether, and gives up after a while as a client does.
func (w *world) withdraw(p *process, name fsm.KeyName, nonce int64, ether int) error {
	ctx, cancel := context.WithTimeout(w.ctx(), 2*time.Second)
	defer cancel()
	tx := fmt.Appendf(nil, `{"chainId":1,"nonce":%d,"gas":21000,"gasPrice":1,"to":"0x%s","value":"%d000000000000000000"}`,
		nonce, strings.Repeat("1", 40), ether)
	return p.use(func(v *vault.Vault) error {
		_, err := v.Wallets.Sign(ctx, w.admin, wallet.Request{Name: name, Transaction: tx})
		return err
	})
}

// race is clients on all nodes that spend one wallet until its limit is used up.
type race struct {
	w     *world
	name  fsm.KeyName
	nonce atomic.Int64

	mu       sync.Mutex
	received map[int64]int // by nonce: the largest amount for which a client has a signature
	failures int
}

// client stays with one node. It repeats what fails, and every third transaction replaces another client's.
func (r *race) client(id fsm.NodeID, until time.Time) {
	for turn := 0; time.Now().Before(until); turn++ {
		nonce, ether := r.nonce.Load(), 2
		if turn%3 != 2 {
			nonce, ether = r.nonce.Add(1), 1
		}
		for time.Now().Before(until) {
			time.Sleep(150 * time.Millisecond) // of the bubble's clock
			err := r.w.withdraw(r.w.node(id), r.name, nonce, ether)
			r.mu.Lock()
			if err == nil {
				r.received[nonce] = max(r.received[nonce], ether)
			} else if !spent(err) {
				r.failures++
			}
			r.mu.Unlock()
			if err == nil || spent(err) && ether > 1 {
				break
			} else if spent(err) {
				return
			}
		}
	}
}

// TestClientsRaceForTheLastOfAWalletsLimit while nodes are cut off and leaders are killed. The signatures that they get can spend exactly
// the limit together: never more, and no less once every call that failed was repeated.
func TestClientsRaceForTheLastOfAWalletsLimit(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		w.unsealed(3)
		const limit = 60
		faults := map[string]func(leader, follower fsm.NodeID){
			"leader-cut":   func(leader, _ fsm.NodeID) { w.isolate(leader); time.Sleep(6 * time.Second) },
			"follower-cut": func(_, follower fsm.NodeID) { w.isolate(follower); time.Sleep(6 * time.Second) },
			"leader-killed": func(leader, _ fsm.NodeID) {
				w.kill(leader)
				time.Sleep(4 * time.Second)
				w.restart(leader)
			},
			"answers-lost": func(leader, _ fsm.NodeID) { // followers store what the leader sends, and it never learns that
				for _, id := range w.ids() {
					w.cut(id, leader)
				}
				time.Sleep(6 * time.Second)
			},
		}
		for name, fault := range faults {
			for round, after := range []time.Duration{300, 450, 600} { // when some, most, or nearly all of the limit is spent
				r := &race{w: w, name: fsm.KeyName(fmt.Sprint(name, round)), received: map[int64]int{}}
				w.createWallet(w.leader(), r.name, limit)
				leader, follower, until := w.leader().id, w.followers()[0].id, time.Now().Add(2*time.Minute)
				var clients sync.WaitGroup
				for _, id := range w.ids() {
					for range 4 {
						clients.Go(func() { r.client(id, until) })
					}
				}
				time.Sleep(after * time.Millisecond)
				fault(leader, follower)
				w.heal()
				clients.Wait()
				r.check(limit)
			}
		}
	})
}

func (r *race) check(limit int) {
	w, total := r.w, 0
	for _, ether := range r.received {
		total += ether
	}
	if total != limit || r.failures == 0 {
		w.t.Errorf("%s: the signatures can spend %d of %d ether, and %d calls met the fault", r.name, total, limit, r.failures)
	}
	for id, s := range w.settled() {
		if use := s.Wallets().Uses(s.Wallets().Of(r.name))[0]; use.Remaining != "0" || string(use.Spent) != fmt.Sprint(limit) {
			w.t.Errorf("%s: %s counts %s", r.name, id, use.Spent)
		}
	}
}

// TestARestoredWalletIsHeld, even if custodians say that no revocation was lost, and has the rules that were tightened since the backup.
func TestARestoredWalletIsHeld(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.createWallet(first, "hot", 10)
		w.must(w.withdraw(first, "hot", 0, 3))
		saved, since := w.save(first)
		time.Sleep(time.Second)
		w.must(w.withdraw(first, "hot", 1, 4))
		_, err := first.vault.Wallets.SetRules(w.ctx(), w.admin, request(), fsm.SetWalletRules{Name: "hot", Rules: etherPerDay(8)})
		w.must(err)

		ws := w.restored(saved, []string{w.saveRestrictions(first, since)}, true).Wallets()
		if use := ws.Uses(ws.Of("hot"))[0]; !ws.Held(ws.Of("hot")) || use.Spent != "3" || use.PerPeriod != "8" {
			t.Errorf("held: %t, with %+v", ws.Held(ws.Of("hot")), use)
		}
	})
}

func TestANodesOwnBackupEndsAWalletsWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.backups = map[fsm.NodeID]config.Backup{"n1": {Directory: t.TempDir(), Every: time.Hour, Keep: 2}}
		first := w.unsealed(1)
		time.Sleep(10 * time.Minute) // its first backup is too early
		w.createWallet(first, "hot", 10)
		warns := func() bool {
			shown, err := first.vault.Wallets.Get(w.ctx(), w.admin, "hot")
			w.must(err)
			return len(shown.Warnings()) > 0
		}
		if !warns() {
			t.Error("a new wallet is in a backup")
		}
		time.Sleep(time.Hour)
		w.within(time.Minute, "the warning ends", func() bool { return !warns() })
	})
}
