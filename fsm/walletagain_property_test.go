package fsm_test

import (
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

// payout is a withdrawal on any chain. Each letter of its slots is an input; a nonce and the bytes of a transaction are one letter.
type payout struct {
	id, slots   string
	amount, fee int64
}

// payoutDesk has a wallet sign payouts.
type payoutDesk struct {
	*exchange
	family    fsm.Family
	confirmed bool // the limit demands a ledger's confirmation
	rules     fsm.WalletRules
}

func newPayoutDesk(t *testing.T, family fsm.Family, confirmed bool) *payoutDesk {
	limit := fsm.Limit{Asset: payoutCoins[family].Symbol, To: []string{fsm.ToAny}, PerPeriod: "6"}
	rules := fsm.WalletRules{Period: 2 * aDay, Approvers: hotRules().Approvers}
	if confirmed { // ids then outlast their spends
		rules.Period = 12 * time.Hour
		limit.ConfirmedBy, _ = x509.MarshalPKIXPublicKey(privateKey("ledger").Public())
	}
	rules.Chains = []fsm.ChainRules{{Fees: fsm.FeeRules{PerTransaction: "1", PerPeriod: "9"}, Limits: []fsm.Limit{limit}}}
	if family == fsm.Ethereum {
		rules.Chains[0].ChainID = 1
	}
	create := walletKey("hot", family, rules)
	if family == fsm.Solana {
		create.Algorithm = "ed25519"
	}
	x := hiring(t).raised()
	x.must(create)
	return &payoutDesk{x, family, confirmed, rules}
}

var payoutCoins = map[fsm.Family]fsm.Asset{
	fsm.Ethereum: {Symbol: "ETH", Decimals: 18}, fsm.Bitcoin: {Symbol: "BTC", Decimals: 8},
	fsm.Tron: {Symbol: "TRX", Decimals: 6}, fsm.Solana: {Symbol: "SOL", Decimals: 9},
}

// command is what a node decodes from the payout's transaction. The input z stands for so many that they need events of their own.
func (d *payoutDesk) command(p payout) fsm.SignTransfer {
	amount := inUnits(fmt.Sprint(p.amount), int64(payoutCoins[d.family].Decimals))
	c := fsm.SignTransfer{
		Name: "hot", Size: 100, Fee: fsm.Units(fmt.Sprint(p.fee)), ID: fmt.Sprintf("%s-%d-%d", p.slots, p.amount, p.fee),
		Transfer: fsm.Transfer{Kind: fsm.KindTransfer, From: hot, Withdrawal: p.id, Payments: []fsm.Payment{{To: shop, Amount: amount}}},
	}
	switch d.family {
	case fsm.Ethereum:
		nonce := uint64(p.slots[0])
		c.Transfer.ChainID, c.Nonce, c.Consumes = 1, &nonce, []string{fsm.ConsumedNonce(1, hot, nonce)}
	case fsm.Bitcoin:
		c.Transfer.From, c.Consumes = "", strings.Split(p.slots, "")
		for i := 0; i < 300 && strings.Contains(p.slots, "z"); i++ {
			c.Consumes = append(c.Consumes, fmt.Sprintf("%0180x", i))
		}
		for _, name := range c.Consumes {
			c.Coins.Inputs = append(c.Coins.Inputs, fsm.Coin{Name: name, Amount: amount})
		}
	default:
		c.Consumes = []string{c.ID}
	}
	if d.confirmed {
		return confirmed(c, p.id, d.clock)
	}
	return c
}

func (d *payoutDesk) allSlots() []string {
	if d.family == fsm.Bitcoin {
		return []string{"a", "b", "ab", "ac", "bc", "bd", "cd", "abc", "az"}
	}
	return []string{"a", "b", "c", "d"}
}

// judge returns what a node with the given state would answer.
func (d *payoutDesk) judge(s *fsm.State, c fsm.SignTransfer) fsm.Result {
	s.Wallets().MatchRestoredSpend(&c, func(id string) bool { return id == c.ID })
	return s.Wallets().AssessBeforeProposal(&c, fsm.OpSignTransfer, d.app.id).Result
}

// restore goes back to a backup in a new epoch, counts the lost events, and releases the wallet.
func (d *payoutDesk) restore(backup *fsm.State, lost []fsm.Event) (recounted []fsm.Event) {
	d.m = restored(d.t, snapshot(d.t, backup))
	d.beginEpoch()
	_, recounted = d.m.RecountSignatures(d.index+1, d.clock, backup, lost)
	d.index = max(d.index, d.m.Publish().Applied())
	d.approved(fsm.ReleaseWallet{Name: "hot"}, d.olga, d.omar)
	d.wait(2 * time.Second) // confirmations must be newer than the release
	return recounted
}

// compareAfterRestore signs a random history, and restores a backup from its middle. It returns how many refusals and fee bumps it
// has compared.
func (d *payoutDesk) compareAfterRestore(r *rand.Rand) (refusals, bumps int) {
	ids, slots := []string{"w1", "w2", "w3"}, d.allSlots()
	signedAt, backupAt := map[payout]fsm.Time{}, r.IntN(6)
	var backup *fsm.State
	var lost []fsm.Event
	var story []string
	for step := range 10 {
		if step == backupAt {
			backup, lost, story = d.m.State(), nil, append(story, "backup")
		}
		p := payout{ids[r.IntN(len(ids))], slots[r.IntN(len(slots))], 1 + r.Int64N(2), int64(1 + step)}
		if result, events := d.try(d.command(p)); result.Code == fsm.CodeOK {
			signedAt[p], lost, story = d.clock, append(lost, events...), append(story, fmt.Sprint(p))
		}
		pause := time.Minute + d.rules.Period*time.Duration(r.IntN(2)*r.IntN(4))/4
		d.wait(pause)
		story = append(story, pause.String())
	}
	original := d.m.State()
	recounted := d.restore(backup, lost)
	if r.IntN(3) == 0 { // the second epoch is lost too, and its log is the only one that is left
		d.restore(backup, recounted)
	}
	original, again := original.At(d.clock), d.m.State().At(d.clock)

	compare := func(p payout, isBump bool) {
		c := d.command(p)
		switch was, is := d.judge(original, c), d.judge(again, c); {
		case was.Code != fsm.CodeOK && is.Code == fsm.CodeOK:
			d.t.Fatalf("after %v, the restored wallet signs %v, which the original refuses: %s", story, p, was.Message)
		case was.Code != fsm.CodeOK:
			refusals++
		case isBump && is.Code != fsm.CodeOK:
			d.t.Fatalf("after %v, the restored wallet refuses %v, which the original signs: %s", story, p, is.Message)
		case isBump:
			bumps++
		}
	}
	var open []payout
	for p, at := range signedAt {
		if at.Add(d.rules.Period).After(d.clock) {
			open = append(open, p)
			compare(p, true) // a chain without replacements has only this repeat
		}
		p.id = "other"
		compare(p, false)
	}
	for _, id := range append(ids, "new") {
		for _, slot := range slots {
			for _, amount := range []int64{1, 2, 5} {
				same := func(p payout) bool { return p.id == id && p.amount == amount }
				compare(payout{id, slot, amount, 100}, d.family.Replaces() && slices.ContainsFunc(open, same))
			}
		}
	}
	return refusals, bumps
}

func TestARestoredWalletRefusesWhatTheOriginalDoesAndSignsFeeBumps(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, family := range fsm.Families(fsm.FeatureLevel) {
		for _, confirmed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,confirmed=%t", family, confirmed), func(t *testing.T) {
				r, histories := seed.Rand(t), 10
				if family == fsm.Bitcoin { // only inputs can overlap in part
					histories = 30
				}
				var refusals, bumps int
				for range histories {
					refused, bumped := newPayoutDesk(t, family, confirmed).compareAfterRestore(r)
					refusals, bumps = refusals+refused, bumps+bumped
				}
				if refusals == 0 || bumps == 0 {
					t.Errorf("only %d refusals and %d fee bumps were compared", refusals, bumps)
				}
			})
		}
	}
}

func TestARestoredFeeBumpKeepsOnlyTheSharedInputs(t *testing.T) {
	for name, c := range map[string]struct {
		bump  string
		pause time.Duration // before the bump, and again before the restore
	}{
		"at once":                           {"ac", time.Minute},
		"the first transaction has expired": {"ac", 30 * time.Hour},
		"hundreds of inputs":                {"acz", time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			d := newPayoutDesk(t, fsm.Bitcoin, false)
			d.signs(d.command(payout{"w1", "ab", 1, 1}))
			backup := d.m.State()
			d.wait(c.pause)
			_, lost := d.try(d.command(payout{"w1", c.bump, 1, 2}))
			if several := len(lost) > 1; several != strings.Contains(c.bump, "z") {
				t.Fatalf("the fee bump has %d events", len(lost))
			}
			d.wait(c.pause)
			d.restore(backup, lost)
			for _, inputs := range []string{"bd", "cd"} { // each could be mined with one of the two
				d.expect(d.command(payout{"w1", inputs, 1, 3}), fsm.CodeDenied, "signed already")
			}
			d.signs(d.command(payout{"w1", "ad", 1, 3}))
			d.wantSpent("1 0.00000003")
		})
	}
}

func TestARestoredFeeBumpIsNarrowedAfterALostLongerPeriod(t *testing.T) {
	d := newPayoutDesk(t, fsm.Bitcoin, false)
	d.signs(d.command(payout{"w1", "ab", 1, 1}))
	backup := d.m.State()
	d.rules.Period *= 2
	d.must(setRules(d.rules))
	d.wait(3 * aDay)
	_, lost := d.try(d.command(payout{"w1", "ac", 1, 2}))
	d.restore(backup, lost)
	d.expect(d.command(payout{"w1", "cd", 1, 3}), fsm.CodeDenied, "signed already")
	d.signs(d.command(payout{"w1", "ad", 1, 3}))
}

// Feature level 2 records no inputs, so nothing shows which of the first transaction's inputs the fee bump has kept.
func TestARestoredFeeBumpWithUnknownInputsIsOnlyRepeated(t *testing.T) {
	x := newExchange(t, bitcoinRules("1.5"))
	from := func(inputs string) fsm.SignTransfer {
		return changed(bitcoins(inputs, "1", shop), func(c *fsm.SignTransfer) { c.ID, c.Transfer.Withdrawal = inputs, "w1" })
	}
	x.signs(from("ab"))
	x.countAgain(x.loses(func(signs func(fsm.SignTransfer)) { signs(from("ac")) }))
	if r, _ := x.try(from("bd")); r.Code == fsm.CodeOK {
		t.Fatal("the withdrawal is signed twice")
	}
	repeat := from("ac")
	x.m.State().Wallets().MatchRestoredSpend(&repeat, func(id string) bool { return id == "ac" })
	x.signs(repeat)
	x.wantSpent("1 0.00001")
}
