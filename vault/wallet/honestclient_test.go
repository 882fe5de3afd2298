package wallet_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/vault/control"
)

const (
	tick      = time.Hour
	blockLife = tick + tick/2
	// redeliveries end this long after a withdrawal's first signature, so that they are answered while its id is remembered.
	redeliveries = 8 * time.Hour
)

// order is a withdrawal in the client's queue, with what the chain has done about it.
type order struct {
	id           string
	draft        draft
	payable      bool
	redeliveries int // that are still to come
	firstSigned  fsm.Time
	paid         int
}

// delivery is one worker's handling of an order. It knows nothing of the order's other deliveries.
type delivery struct {
	*order
	attempt            int
	stored             *draft // the transaction that it must repeat
	request            string // that it waits for
	transaction        string // that it looks for on the chain
	canBroadcast, done bool
}

// honestClient follows docs/guides/wallet-clients.md and the wallet's errors, against a model of a chain.
type honestClient struct {
	*simulation
	rand *rand.Rand
	seen map[string]int // what has happened, over all runs

	taken    map[int]bool        // the nonces or inputs that deliveries hold
	blocks   map[string]fsm.Time // when each blockhash expires
	executed map[string]bool     // transaction ids
	signed   map[string]bool
}

func TestAnHonestClientPaysEachWithdrawalOnce(t *testing.T) {
	runs := 40
	if testing.Short() {
		runs = 2
	}
	for _, family := range fsm.Families(fsm.FeatureLevel) {
		t.Run(string(family), func(t *testing.T) {
			base, random, seen := newSimulation(t, family), seed.Rand(t), map[string]int{}
			for range runs {
				c := honestClient{
					simulation: base.started(), rand: random, seen: seen,
					taken: map[int]bool{}, blocks: map[string]fsm.Time{}, executed: map[string]bool{}, signed: map[string]bool{},
				}
				c.run()
			}
			t.Log(seen)
			for _, what := range []string{
				"lost reply", "not executed", fmt.Sprint(fsm.RefusedSignedAlready, "/", fsm.CodeDenied),
				fmt.Sprint(fsm.RefusedLater, "/", fsm.CodeBudget), fmt.Sprint(fsm.RefusedLater, "/", fsm.CodeNeedsApproval),
				fmt.Sprint(fsm.RefusedLater, "/", fsm.CodeState), fmt.Sprint(fsm.RefusedNever, "/", fsm.CodeBudget),
			} {
				if seen[what] == 0 && !testing.Short() {
					t.Errorf("no run has met %q", what)
				}
			}
		})
	}
}

func (c *honestClient) oneIn(n int) bool { return c.rand.IntN(n) == 0 }

func (c *honestClient) run() {
	orders := []*order{{id: "unsupported", draft: draft{coins: 1, unsupported: true}}, {id: "oversized", draft: draft{coins: 4}}}
	for i := range 4 {
		orders = append(orders, &order{id: fmt.Sprint("w-", i), draft: draft{coins: 1 + c.rand.Int64N(2)}, payable: true})
	}
	var queue []*delivery
	for _, o := range orders {
		o.redeliveries, queue = 3, append(queue, &delivery{order: o})
	}
	var backup *fsm.State
	backupAt := c.rand.IntN(25)
	restoreAt := backupAt + c.rand.IntN(10)
	for step := 0; len(queue) > 0 || step <= restoreAt; step++ {
		if step == backupAt {
			backup = c.machine.Publish()
		}
		if step == restoreAt {
			c.restore(backup)
		}
		c.operate()
		if c.lagging = nil; c.oneIn(2) { // this step's deliveries pass the node's check together, and meet in the state machine
			c.lagging = c.state()
		}
		for _, o := range orders {
			if o.redeliveries > 0 && c.oneIn(4) && (o.firstSigned.IsZero() || c.now.Before(o.firstSigned.Add(redeliveries))) {
				o.redeliveries, queue = o.redeliveries-1, append(queue, &delivery{order: o})
			}
		}
		for _, i := range c.rand.Perm(len(queue)) {
			c.work(queue[i])
		}
		queue, c.now = slices.DeleteFunc(queue, func(d *delivery) bool { return d.done }), c.now.Add(tick)
		if step > 1000 {
			c.t.Fatalf("%d deliveries are stuck", len(queue))
		}
	}
	for _, o := range orders {
		if o.payable != (o.paid == 1) {
			c.t.Fatalf("%s was paid %d times", o.id, o.paid)
		}
	}
}

// operate plays the slow approver, and the operator who releases the wallet after the restore.
func (c *honestClient) operate() {
	s := c.state()
	if w := s.Wallets().Of("hot"); w.Stopped {
		c.t.Fatal(w.WhyStopped())
	} else if s.Wallets().Held(w) {
		c.commit(c.cluster.Admin, fsm.ReleaseWallet{Name: "hot"})
	}
	for _, r := range s.Approvals().Requests() {
		overdue := r.ExpiresAt().Sub(c.now) < fsm.RequestLife-5*tick
		if c.waits(r.ID()) && (overdue || c.oneIn(3)) {
			c.approve(r)
		}
	}
}

func (c *honestClient) work(d *delivery) {
	if d.transaction == "" && !c.waits(d.request) {
		c.ask(d)
	}
	if d.transaction != "" {
		c.follow(d)
	}
}

func (c *honestClient) build(d *delivery) {
	next := d.draft
	next.fee, next.expires = c.rand.Int64N(2), c.now.Add(blockLife)
	for c.taken[next.slot] {
		next.slot++
	}
	d.stored, c.taken[next.slot], c.blocks[base58.Encode(next.blockhash())] = &next, true, next.expires
}

func (c *honestClient) discard(d *delivery) {
	delete(c.taken, d.stored.slot)
	d.stored = nil
}

func (c *honestClient) expired(at fsm.Time) bool { return !c.family.Replaces() && c.now.After(at) }

func (c *honestClient) ask(d *delivery) {
	if d.stored == nil || d.request == "" && c.expired(d.stored.expires) {
		c.build(d)
	}
	signed, err := c.sign(c.request(*d.stored, fmt.Sprint(d.id, ".", d.attempt)))
	if d.request = ""; err == nil && !c.signed[signed.ID] {
		if c.signed[signed.ID] = true; c.expired(d.stored.expires) {
			c.t.Fatalf("%s has spent the limit on an expired transaction", d.id)
		}
		d.firstSigned = cmp.Or(d.firstSigned, c.now)
	}
	switch {
	case c.oneIn(5):
		c.seen["lost reply"]++
	case err == nil:
		d.transaction, d.canBroadcast = signed.ID, true
	default:
		c.obey(d, err)
	}
}

func (c *honestClient) obey(d *delivery, err error) {
	refusal, is := errors.AsType[*control.WalletError](err)
	if !is {
		c.t.Fatalf("%s is not told what to do: %v", d.id, err)
	}
	if refused, is := errors.AsType[*control.Refused](err); is {
		d.request = refused.Request
		c.seen[fmt.Sprint(refusal.Class, "/", refused.Code)]++
	}
	switch {
	case refusal.Class == fsm.RefusedSignedAlready:
		d.transaction, d.canBroadcast = refusal.SignedTransaction, false
	case refusal.Class == fsm.RefusedNever:
		d.done = true
	case refusal.SignedWithdrawal != "":
		c.seen["kept"]++
		return
	case d.request != "" && !c.family.Replaces() && !strings.Contains(refusal.Advice, "fresh block"):
		return // without other advice, the command line says to repeat the command
	}
	c.discard(d)
}

func (c *honestClient) follow(d *delivery) {
	validity := c.history(d.transaction).Validity
	expires := cmp.Or(validity.Expiration, c.blocks[validity.Blockhash])
	switch {
	case c.executed[d.transaction], c.family.Replaces() && !d.canBroadcast: // the delivery that has the nonce sees it through
		d.done = true
	case !c.family.Replaces() && expires.IsZero():
		c.t.Fatalf("the history does not say when %s expires", d.transaction)
	case c.expired(expires):
		c.seen["not executed"]++
		*d = delivery{order: d.order, attempt: d.attempt + 1}
	case d.canBroadcast && !c.oneIn(3):
		if c.executed[d.transaction], d.paid = true, d.paid+1; d.paid > 1 {
			c.t.Fatalf("%s was paid twice", d.id)
		}
	case c.family.Replaces():
		c.seen["not executed"]++
		d.stored.fee++
		if bump, err := c.sign(c.request(*d.stored, fmt.Sprint(d.id, ".", d.attempt))); err == nil {
			d.transaction = bump.ID
		}
	}
}
