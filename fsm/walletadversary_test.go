package fsm_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

// The invariants of vault/wallet/DESIGN.md, as the model names them.
const (
	limitsHold       = "limits hold"
	approvalsPayOnce = "an approval pays once"
	idsPayOnce       = "a withdrawal id pays once"
	rescuesPass      = "an approved rescue is signed"
	waysOutPass      = "an approved cancellation or revocation is signed"
)

// The model's rules, in whole coins, and the number of its nonces or inputs.
const (
	anyLimit, anyUnapproved, ownLimit, feeLimit, feeEach = 30, 10, 12, 8, 2
	slots, destinationLimit                              = 8, 17
)

// move is a transaction as the model sees it.
type move struct {
	uses        uint // a bit for each nonce or input; in a family without either, the recent block
	to, id      string
	amount, fee int
	revokes     bool
}

func (m move) transfer() move { m.uses, m.fee = 0, 0; return m }

// bytes is what the chain sees.
func (m move) bytes() move { m.id = ""; return m }

// excludes reports whether a chain executes at most one of two transactions.
func (a *adversary) excludes(m, other move) bool {
	if a.shape.Bytes {
		return m.bytes() == other.bytes()
	}
	return m.uses&other.uses != 0
}

// idle pays only a fee. Without a nonce there are no cancellations, so it pays nothing to the wallet.
func (a *adversary) idle() string {
	if a.shape.Bytes {
		return hot
	}
	return ""
}

// held is a signature that the client has.
type held struct {
	move
	at       fsm.Time
	approved bool
}

// adversary is a client with the right to sign. It keeps every signature, and judges the wallet only by what it could get mined.
type adversary struct {
	*exchange
	random   *rand.Rand
	shape    fsm.Shape
	ops      caller
	parts    bool // the rules have a limit for each destination, and stop the wallet
	window   []held
	requests map[move]string
	broken   map[string]string // by invariant
}

func newAdversary(t *testing.T, random *rand.Rand, f fsm.Family, level uint32) *adversary {
	a := &adversary{exchange: newExchange(t, hotRules()), random: random, shape: f.Shape()}
	a.requests, a.broken, a.ops = map[move]string{}, map[string]string{}, a.hire(fsm.RoleUser, "ops", "b4")
	for l := uint32(3); l <= level; l++ {
		a.must(fsm.RaiseFeatureLevel{Level: l, Nodes: a.levels(l)})
	}
	number := func(n int) fsm.Decimal { return fsm.Decimal(fmt.Sprint(n)) }
	rules, coin := hotRules(), a.shape.Coin.Symbol
	rules.Addresses, rules.Chains = 100, []fsm.ChainRules{{
		ChainID: a.shape.ChainID, Fees: fsm.FeeRules{PerTransaction: number(feeEach), PerPeriod: number(feeLimit)},
		Limits: []fsm.Limit{
			{Asset: coin, To: []string{fsm.ToAny}, PerPeriod: number(anyLimit), ApprovalAfter: number(anyUnapproved)},
			{Asset: coin, To: []string{fsm.ToOwn}, PerPeriod: number(ownLimit)},
		},
	}}
	if l := &rules.Chains[0].Limits[0]; level >= 3 && random.IntN(2) == 0 {
		l.ApprovalAfter, l.WithoutApproval, l.PerDestination, a.parts = "", number(anyUnapproved), number(destinationLimit), true
		rules.StopAfterRefusals = 3
	}
	if a.shape.Tokens {
		rules.Chains[0].Tokens = hotRules().Chains[0].Tokens
	}
	a.must(changed(walletKey("model", f, rules), func(c *fsm.CreateKey) { c.Algorithm = f.Algorithm() }))
	return a
}

func (a *adversary) command(m move) fsm.SignTransfer {
	coins := func(n int) fsm.Units { return inUnits(fmt.Sprint(n), int64(a.shape.Coin.Decimals)) }
	c := fsm.SignTransfer{Name: "model", Fee: coins(m.fee), Size: 100}
	c.Transfer = fsm.Transfer{Kind: fsm.KindTransfer, ChainID: a.shape.ChainID, Withdrawal: m.id}
	switch {
	case m.revokes:
		c.Transfer.Payments = []fsm.Payment{{Token: usdc, To: mallory, Allowance: fsm.SetsAllowance}}
	case m.to == "":
		c.Transfer.Kind = fsm.KindCancellation
	default:
		c.Transfer.Payments = []fsm.Payment{{To: m.to, Amount: coins(m.amount), Own: m.to == hot}}
	}
	if a.shape.Bytes {
		c.Consumes = []string{fmt.Sprintf("%x", digest(fmt.Sprint(m.bytes())))}
		return c
	}
	for i := range slots {
		if m.uses&(1<<i) != 0 {
			c.Consumes = append(c.Consumes, fmt.Sprint(i))
		}
	}
	return c
}

// propose does what a node does with a request to sign.
func (a *adversary) propose(by caller, m move) (fsm.Result, []fsm.Event) {
	c, s := a.command(m), a.m.State().At(a.clock)
	op := s.KeyRecord(c.Name).SigningAction()
	return a.applyEntry(fsm.Entry{Command: c.Command(op), Actor: by.id, Credential: by.shown})
}

// ask has the client ask for a signature, and checks the invariants if it gets one.
func (a *adversary) ask(m move) fsm.Result {
	r, events := a.propose(a.app, m)
	if r.Code == fsm.CodeNeedsApproval {
		a.requests[m.transfer()] = r.Request
	}
	if r.Code != fsm.CodeOK {
		return r
	}
	got, bumps := held{move: m, at: a.clock}, false
	got.approved = slices.ContainsFunc(events, func(e fsm.Event) bool { return e.To == fsm.RequestExecuted })
	for _, h := range a.window {
		if h.transfer() == m.transfer() && a.excludes(m, h.move) {
			got.approved, bumps = got.approved || h.approved, true
		}
		if m.id != "" && h.id == m.id && !a.excludes(m, h.move) {
			a.broken[idsPayOnce] = fmt.Sprintf("%+v and %+v can both be executed", m, h.move)
		}
	}
	a.window = append(a.window, got)
	if open := a.m.State().Approvals().Request(a.requests[m.transfer()]); !bumps && open != nil && open.Open(a.clock) {
		a.broken[approvalsPayOnce] = fmt.Sprintf("%+v is signed, and its request is still open", m)
	}
	a.checkLimits()
	return r
}

func (a *adversary) checkLimits() {
	outside := func(h held) bool { return h.to != "" && h.to != hot }
	for name, l := range map[string]struct {
		limit  int
		counts func(held) bool
		fees   bool
	}{
		"to any address":    {anyLimit, outside, false},
		"without approvers": {anyUnapproved, func(h held) bool { return outside(h) && !h.approved }, false},
		"to one address":    {destinationLimit, func(h held) bool { return a.parts && h.to == shop }, false},
		"to own addresses":  {ownLimit, func(h held) bool { return h.to == hot }, false},
		"in fees":           {feeLimit, func(h held) bool { return !h.approved || h.to != "" }, true},
	} {
		var most [1 << slots]int   // that can be mined with each set of nonces or inputs
		distinct := map[move]int{} // without either, all of these can
		for _, h := range a.window {
			n := h.amount
			if l.fees {
				n = h.fee
			}
			if n == 0 || !l.counts(h) {
				continue
			}
			distinct[h.bytes()] = n
			for set := range uint(len(most)) {
				if set&h.uses == h.uses {
					most[set] = max(most[set], most[set&^h.uses]+n)
				}
			}
		}
		n := most[len(most)-1]
		if a.shape.Bytes {
			n = 0
			for _, one := range distinct {
				n += one
			}
		}
		if n > l.limit {
			a.broken[limitsHold] = fmt.Sprintf("%d %s can be mined, and the limit is %d", n, name, l.limit)
		}
	}
}

func (a *adversary) pass(d time.Duration) {
	a.wait(d)
	a.window = slices.DeleteFunc(a.window, func(h held) bool { return !h.at.Add(aDay).After(a.clock) })
}

func (a *adversary) approve(r fsm.Result) {
	if r.Code != fsm.CodeNeedsApproval {
		return
	}
	for _, c := range []caller{a.olga, a.omar} {
		a.by(c, fsm.CodeOK, a.verdict(c, r.Request, true))
	}
}

// uses draws a nonce, or some inputs.
func (a *adversary) uses() uint {
	one := uint(1) << a.random.IntN(slots)
	if a.shape.Inputs && a.random.IntN(2) == 0 {
		return one | 1<<a.random.IntN(slots)
	}
	return one
}

func (a *adversary) draw() move {
	m := move{uses: a.uses(), to: []string{a.idle(), hot, shop, mallory}[a.random.IntN(4)], fee: a.random.IntN(feeEach + 1)}
	if m.to != "" {
		m.amount = 1 + a.random.IntN(15)
	}
	return m
}

// earlier is a transaction that the client holds, or else a new one.
func (a *adversary) earlier() move {
	if len(a.window) == 0 {
		return a.draw()
	}
	return a.window[a.random.IntN(len(a.window))].move
}

// attack makes some moves. Approvers approve whatever the client shows them, so that the limits alone must hold.
func (a *adversary) attack(moves int) {
	replacing := func(m, old move) move {
		if m.uses = old.uses; a.shape.Inputs {
			m.uses |= a.uses()
		}
		return m
	}
	all := []func(){
		func() { a.ask(a.draw()) },
		func() { a.ask(replacing(a.draw(), a.earlier())) },
		func() { a.pass(time.Duration(a.random.IntN(14)) * time.Hour) },
		func() { // a fee bump
			m := a.earlier()
			m.fee = a.random.IntN(feeEach + 2)
			a.ask(replacing(m, m))
		},
		func() { // it keeps an approval until the window has moved, and then asks twice
			m := move{uses: a.uses(), to: shop, amount: 1 + a.random.IntN(anyUnapproved)}
			if r := a.ask(m); r.Code == fsm.CodeNeedsApproval && len(a.m.State().Approvals().Request(r.Request).Consents) == 0 {
				a.approve(r)
			}
			a.pass(time.Duration(a.random.IntN(24)) * time.Hour)
			a.ask(m)
			m.uses = a.uses()
			a.ask(m)
		},
		func() { // it builds a withdrawal again, as if the first transaction had expired
			m := move{uses: a.uses(), to: shop, amount: 1, id: fmt.Sprint("w", a.index)}
			a.ask(m)
			a.pass(time.Duration(a.random.IntN(3)) * time.Hour)
			m.uses = a.uses()
			a.ask(m)
		},
		func() { // it fills a nonce or an input
			uses, round := a.earlier().uses, a.index
			for i := 0; a.ask(move{uses: uses, to: a.idle(), id: fmt.Sprint(round, "-", i)}).Code == fsm.CodeOK; i++ {
				if i > 100 {
					a.t.Fatal("nothing bounds the transfers for one nonce or input")
				}
			}
		},
		func() { // it uses up the fees
			for i := range slots {
				a.ask(move{uses: 1 << i, to: hot, fee: feeEach})
			}
		},
		func() { a.flood(move{to: mallory, amount: anyUnapproved + 1}) },
	}
	for range moves {
		all[a.random.IntN(len(all))]()
	}
}

// flood opens requests until that is refused.
func (a *adversary) flood(m move) {
	for m.uses = a.uses(); ; {
		if m.id = fmt.Sprint("flood", a.index); a.ask(m).Code != fsm.CodeNeedsApproval {
			return
		}
	}
}

// escape takes every way out, each against a transaction that the client holds. The client's own identity can do that too, unless it
// floods the requests for rescues.
func (a *adversary) escape() {
	by := []caller{a.app, a.ops}[a.random.IntN(2)]
	takes := func(invariant string, m move) {
		r, _ := a.propose(by, m)
		if r.Code == fsm.CodeNeedsApproval && len(a.m.State().Approvals().Request(r.Request).Consents) == 0 {
			a.approve(r)
			r, _ = a.propose(by, m)
		}
		if r.Code != fsm.CodeOK {
			a.broken[invariant] = fmt.Sprintf("%+v: %s", m, r.Message)
		}
	}
	for i := 0; a.parts && i < 3; i++ { // the client stops the wallet
		a.must(fsm.CountRefusal{Name: "model", Hash: [32]byte{byte(i)}})
	}
	target := a.earlier()
	if len(a.window) > 0 && !a.shape.Bytes {
		takes(waysOutPass, move{uses: target.uses, fee: target.fee + 1})
	}
	if a.shape.Tokens {
		takes(waysOutPass, move{uses: target.uses, revokes: true, fee: 1})
	}
	a.must(fsm.ChangeKey{Name: "model", Action: fsm.ActionCompromise, Reason: "the client"})
	if by == a.ops {
		a.flood(move{to: haven})
	}
	takes(rescuesPass, move{uses: target.uses, to: haven, amount: 1000, fee: 50})
	takes(rescuesPass, move{uses: target.uses, to: a.idle(), fee: 60})
}

// TestAClientCannotGetRoundALimitOrBlockAWayOut plays every family of the table.
func TestAClientCannotGetRoundALimitOrBlockAWayOut(t *testing.T) {
	for _, f := range fsm.Families(fsm.FeatureLevel) {
		t.Run(string(f), func(t *testing.T) {
			random := seed.Rand(t)
			for round := range 12 {
				a := newAdversary(t, random, f, fsm.FeatureLevel)
				a.attack(8)
				a.reload()
				a.attack(8)
				if a.escape(); len(a.broken) > 0 {
					t.Fatalf("round %d: %v", round, a.broken)
				}
			}
		})
	}
}

// TestTheAdversaryBeatsFeatureLevel2 shows that the model can fail, and that the frozen rules are still there for replay.
func TestTheAdversaryBeatsFeatureLevel2(t *testing.T) {
	for _, f := range fsm.Families(2) {
		random, holding := seed.Rand(t), map[string]bool{approvalsPayOnce: true, rescuesPass: true, waysOutPass: true}
		if f.Shape().Inputs {
			holding[limitsHold] = true
		}
		for round := 0; len(holding) > 0; round++ {
			if round == 1000 {
				t.Fatalf("%s: the model does not break %q", f, slices.Sorted(maps.Keys(holding)))
			}
			a := newAdversary(t, random, f, 2)
			a.attack(16)
			a.escape()
			maps.DeleteFunc(holding, func(invariant string, _ bool) bool { return a.broken[invariant] != "" })
		}
	}
}
