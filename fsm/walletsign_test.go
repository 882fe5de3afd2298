package fsm_test

import (
	"crypto/x509"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

func TestWhatRulesDoNotAllowIsRefused(t *testing.T) {
	x := newExchange(t, hotRules())
	other := func(change func(*fsm.SignTransfer)) fsm.SignTransfer { return changed(ether(0, "1", shop), change) }
	for says, c := range map[string]fsm.SignTransfer{
		"5.000000000000000001 ETH to any address is more": ether(0, "5.000000000000000001", shop),
		"0.021 ETH in fees is more":                       withFee(ether(0, "0", shop), "0.021"),
		"no limit allows USDC to " + mallory:              dollars(0, "1", mallory, fsm.NoAllowance),
		"no limit allows USDC to " + haven:                dollars(0, "1", haven, fsm.SetsAllowance),
		"do not list chain 10":                            other(func(c *fsm.SignTransfer) { c.Transfer.ChainID = 10 }),
		"tokens does not list " + mallory:                 other(func(c *fsm.SignTransfer) { c.Transfer.Payments[0].Token = mallory }),
		"tokens does not list " + haven:                   transaction(0, fsm.Payment{Token: haven, To: shop, Allowance: fsm.SetsAllowance}),
		"own addresses":                                   other(func(c *fsm.SignTransfer) { c.Transfer.Payments[0].Own = true }),
		"calls does not list":                             other(func(c *fsm.SignTransfer) { c.Transfer.Kind = fsm.KindCall }),
		"typed_data does not list":                        other(func(c *fsm.SignTransfer) { c.Transfer.Kind = fsm.KindTypedData }),
		"safes does not list":                             other(func(c *fsm.SignTransfer) { c.Transfer.Kind = fsm.KindSafe }),
		"none of the texts":                               other(func(c *fsm.SignTransfer) { c.Transfer.Kind = fsm.KindMessage }),
		"max_calldata":                                    other(func(c *fsm.SignTransfer) { c.Transfer.Data = make([]byte, 5000) }),
	} {
		x.expect(c, fsm.CodeDenied, says)
	}
	for says, c := range map[string]fsm.SignTransfer{
		"transaction is malformed": other(func(c *fsm.SignTransfer) { c.Fee = "-1" }),
		"transfer is malformed":    other(func(c *fsm.SignTransfer) { c.Transfer.Payments[0].Amount = "-1" }),
		"Unix seconds":             other(func(c *fsm.SignTransfer) { c.Confirmation.IssuedAt = 1 << 60 }),
		"withdrawal id":            other(func(c *fsm.SignTransfer) { c.Transfer.Withdrawal = "a\npay b" }),
		"do not fit":               transaction(0, slices.Repeat([]fsm.Payment{{Token: cold, To: shop, Amount: wei("1000")}}, 500)...),
		"501 payments":             transaction(0, make([]fsm.Payment, 501)...),
		"the data has":             other(func(c *fsm.SignTransfer) { c.Transfer.Data = make([]byte, 20_000) }),
		"bytes of text":            other(func(c *fsm.SignTransfer) { c.Transfer.Details = []string{strings.Repeat("a", 30_000)} }),
	} {
		x.expect(c, fsm.CodeInvalid, says)
	}
	x.wantSpent("0 0 0")
}

func TestTheWindowSlides(t *testing.T) {
	x := newExchange(t, withoutApproval())
	for nonce := range uint64(4) {
		x.signs(ether(nonce, "5", shop))
		x.wait(time.Hour)
	}
	x.expect(ether(4, "0.000000000000000001", cold), fsm.CodeBudget, "spent 20 of its limit of 20")
	x.wait(20*time.Hour - time.Millisecond)
	x.expect(ether(4, "1", cold), fsm.CodeBudget, "")
	x.wait(time.Millisecond)
	x.signs(ether(4, "5", cold))
	x.expect(ether(5, "1", cold), fsm.CodeBudget, "")

	full := len(snapshot(t, x.m.State()))
	x.wait(aDay)
	x.must(fsm.KeepTime{})
	if empty := len(snapshot(t, x.m.State())); spentIn(x.m.State()) != "0 0 0" || empty > full-4*100 {
		t.Errorf("an idle wallet keeps %s, and the snapshot went from %d to %d bytes", spentIn(x.m.State()), full, empty)
	}
}

func TestReplacementsCountOnce(t *testing.T) {
	x := newExchange(t, withoutApproval())
	x.signs(ether(0, "3", shop), withFee(ether(0, "3", shop), "0.002"), ether(0, "3", shop), ether(0, "1", cold))
	x.wantSpent("3 0 0.002")
	x.signs(dollars(0, "10", shop, fsm.NoAllowance))
	x.wantSpent("3 10 0.002")
	x.expect(ether(0, "6", shop), fsm.CodeDenied, "per transaction")

	// A large replacement counts for a whole period of its own.
	x.wait(23 * time.Hour)
	x.signs(ether(0, "5", mallory))
	x.wait(2 * time.Hour)
	x.wantSpent("5 0 0.001")

	x.signs(ether(1, "5", shop), ether(2, "5", shop), ether(3, "5", shop), dollars(4, "1000", shop, fsm.SetsAllowance))
	x.expect(ether(5, "1", shop), fsm.CodeBudget, "")
	x.signs(withFee(ether(3, "5", shop), "0.002"), transaction(3), transaction(5), dollars(6, "0", mallory, fsm.SetsAllowance))
	x.wantSpent("20 1000 0.008")

	for i := range 31 {
		x.signs(ether(1, "1", address(fmt.Sprint(i))))
	}
	x.expect(ether(1, "1", mallory), fsm.CodeLimit, "32 different transfers")
	x.signs(transaction(1), withFee(ether(1, "5", shop), "0.01"))
}

func TestFeesAreLimited(t *testing.T) {
	x := newExchange(t, withChain(func(c *fsm.ChainRules) { c.Fees.PerPeriod, c.Fees.DataPerByte = "0.03", "0.00001" }))
	x.expect(withFee(transaction(0), "0.02"), fsm.CodeDenied, "0.021 ETH in fees")
	x.signs(withFee(transaction(0), "0.019"))
	x.expect(withFee(transaction(1), "0.01"), fsm.CodeBudget, "in fees")
	x.signs(withFee(transaction(1), "0.009"))
	x.wantSpent("0 0 0.03")
}

func TestAnApprovalIsForOneTransfer(t *testing.T) {
	x := newExchange(t, hotRules())
	for nonce := range uint64(10) { // splitting avoids nothing
		x.signs(ether(nonce, "1", shop))
	}
	want := "name: hot\nkind: transfer\nchain: 1\nsender: " + hot + "\npays: 4 ETH to " + shop + "\nfee at most: 0.02 ETH"
	if seen := x.approves(ether(10, "4", shop)); seen != want {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.signs(dollars(10, "5", shop, fsm.NoAllowance)) // the request blocks no nonce
	x.expect(ether(11, "4", mallory), fsm.CodeNeedsApproval, "")
	x.expect(ether(11, "4.1", shop), fsm.CodeNeedsApproval, "")

	x.signs(withFee(ether(11, "4", shop), "0.002"))
	x.reload()
	x.signs(withFee(ether(11, "4", shop), "0.02"), withFee(ether(9, "1", shop), "0.002"))
	x.expect(ether(12, "4", shop), fsm.CodeNeedsApproval, "")
	x.expect(ether(11, "4", mallory), fsm.CodeNeedsApproval, "") // it adds nothing to the total, but nobody has approved it
	x.expect(ether(9, "1", mallory), fsm.CodeNeedsApproval, "")

	x.approves(ether(12, "5", cold))
	x.signs(ether(12, "5", cold))
	x.expect(ether(13, "5", cold), fsm.CodeBudget, "") // approvers do not lift per_period

	x.approved(setRules(withChain(func(c *fsm.ChainRules) { c.Fees.PerTransaction = "0.5" })), x.olga, x.omar)
	x.signs(ether(11, "4", shop))
	x.expect(withFee(ether(11, "4", shop), "0.03"), fsm.CodeNeedsApproval, "")
	x.expect(ether(9, "1", shop), fsm.CodeNeedsApproval, "") // other rules have allowed it
}

func TestAClassApprovesTheDecodedTransfer(t *testing.T) {
	x := newExchange(t, hotRules())
	class := daily(100, aDay)
	class.Approvals = []fsm.Approval{{Operation: fsm.ApprovalUse, Quorum: 2, Groups: []string{"treasury"}}}
	x.must(fsm.CreateClass{Class: class})
	x.must(fsm.SetKeyClass{Name: "hot", Class: class.Name, Reason: "four eyes"})
	seen := x.approves(dollars(0, "1.5", shop, fsm.SetsAllowance))
	if !strings.Contains(seen, "1.5 USDC (token "+usdc+") to "+shop+", as an") {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.signs(dollars(0, "1.5", shop, fsm.SetsAllowance), withFee(dollars(0, "1.5", shop, fsm.SetsAllowance), "0.002"))
	x.expect(dollars(1, "1.5", shop, fsm.SetsAllowance), fsm.CodeNeedsApproval, "")
}

func TestCallsMessagesAndSafes(t *testing.T) {
	rules := withChain(func(c *fsm.ChainRules) {
		c.Calls = []fsm.CallRule{{Contract: shop, Method: "0x01"}, {Contract: shop, Method: "0x02", Approval: true}}
		c.TypedData, c.Safes = []fsm.CallRule{{Contract: usdc, Method: "Permit"}}, []string{cold}
	})
	rules.Messages = []string{"Log in"}
	x := newExchange(t, rules)
	call := func(c fsm.SignTransfer, kind fsm.TransferKind, contract, method string) fsm.SignTransfer {
		c.Transfer.Kind, c.Transfer.Contract, c.Transfer.Method, c.Transfer.Data = kind, contract, method, []byte{1, 2}
		return c
	}
	message := func(c fsm.SignTransfer, digest string) fsm.SignTransfer {
		c.Fee, c.Size, c.Nonce, c.Consumes = "", 0, nil, []string{digest}
		return c
	}
	x.signs(call(ether(0, "2", shop), fsm.KindCall, shop, "0x01"))
	x.expect(call(ether(1, "6", shop), fsm.KindCall, shop, "0x01"), fsm.CodeDenied, "per transaction")
	x.expect(call(transaction(1), fsm.KindCall, mallory, "0x01"), fsm.CodeDenied, "calls does not list")
	x.expect(call(transaction(1), fsm.KindCall, shop, "0x02"), fsm.CodeNeedsApproval, "")

	permit := message(call(dollars(0, "600", shop, fsm.AddsAllowance), fsm.KindTypedData, usdc, "Permit"), "a")
	x.signs(permit, permit)
	x.expect(message(permit, "b"), fsm.CodeBudget, "")
	x.wantSpent("2 600 0.001")

	safe := message(call(transaction(0), fsm.KindSafe, cold, "SafeTx"), "c")
	safe.Transfer.Inner, safe.Transfer.Details = dollars(0, "9000", mallory, 0).Transfer.Payments, []string{"nonce = 4"}
	seen := x.approves(safe)
	if !strings.Contains(seen, "the Safe pays: 9000 USDC") || !strings.Contains(seen, "detail: nonce = 4\ndata: 0x0102") {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.signs(safe)

	text := fsm.SignTransfer{Name: "hot", Consumes: []string{"d"}, Transfer: fsm.Transfer{Kind: fsm.KindMessage, Data: []byte("Log in\x1b")}}
	x.signs(text)
	if words := x.m.State().Wallets().Assess(&text, fsm.OpSignTransfer, "").Words(); !slices.Contains(words, `message: "Log in\x1b"`) {
		t.Errorf("%q", words)
	}
}

func TestOwnAddressesHaveTheirOwnLimit(t *testing.T) {
	rules := withChain(func(c *fsm.ChainRules) {
		c.Limits[1] = fsm.Limit{Asset: "ETH", To: []string{fsm.ToOwn}, PerPeriod: "100"}
	})
	rules.Addresses = 10
	x := newExchange(t, rules)
	sweep := transaction(0, fsm.Payment{To: cold, Amount: wei("100"), Own: true})
	sweep.Address = 10
	x.expect(sweep, fsm.CodeDenied, "outside its range")
	sweep.Address = 9
	x.signs(sweep, ether(1, "5", cold))
	x.wantSpent("5 100 0.002")
	sweep.Consumes = []string{"another-sender"}
	x.expect(sweep, fsm.CodeBudget, "to its own addresses")
}

func TestAllowances(t *testing.T) {
	x := newExchange(t, hotRules())
	open := func(want ...string) {
		t.Helper()
		var got []string
		ws := x.m.State().Wallets()
		for _, a := range ws.Allowances("hot") {
			amount, symbol := a.DisplayAmount(ws.Of("hot"))
			got = append(got, string(amount)+" "+symbol)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("open: %q, want %q", got, want)
		}
	}
	x.signs(dollars(5, "100", shop, fsm.SetsAllowance), dollars(6, "50", shop, fsm.SetsAllowance))
	open("50 USDC")
	x.signs(dollars(7, "1", shop, fsm.AddsAllowance), withFee(dollars(7, "1", shop, fsm.AddsAllowance), "0.002"))
	open("51 USDC")
	x.wantSpent("0 151 0.004")
	x.signs(dollars(4, "0", shop, fsm.SetsAllowance), dollars(7, "0", shop, fsm.SetsAllowance)) // neither is sure to be mined last
	x.wait(2 * aDay)
	x.must(setRules(withChain(func(c *fsm.ChainRules) { c.Tokens, c.Limits = nil, nil })))
	x.reload()
	open("51000000 " + usdc)
	x.signs(dollars(8, "0", shop, fsm.SetsAllowance))
	open()
}

func confirmedRules() fsm.WalletRules {
	return withLimit(func(l *fsm.Limit) {
		l.ApprovalAfter = ""
		l.ConfirmedBy, _ = x509.MarshalPKIXPublicKey(privateKey("ledger").Public())
	})
}

func confirmed(c fsm.SignTransfer, id string, at fsm.Time) fsm.SignTransfer {
	c.Transfer.Withdrawal, c.Confirmation.IssuedAt = id, at.Time().Unix()
	c.Confirmation.Signature = sign("ledger", []byte(c.Transfer.ConfirmationText(clusterID, c.Name, c.Confirmation.IssuedAt)))
	return c
}

func TestASecondServiceConfirms(t *testing.T) {
	x := newExchange(t, changed(confirmedRules(), func(r *fsm.WalletRules) { r.Period = 30 * time.Hour }))
	first := confirmed(ether(0, "1", shop), "w1", x.clock)
	forged := func(change func(*fsm.SignTransfer)) fsm.SignTransfer {
		return changed(confirmed(ether(0, "1", shop), "w1", x.clock), change)
	}
	x.expect(ether(0, "1", shop), fsm.CodeDenied, "needs a withdrawal id")
	for _, change := range []func(*fsm.SignTransfer){
		func(c *fsm.SignTransfer) { c.Transfer.Payments[0].To = mallory },
		func(c *fsm.SignTransfer) { c.Transfer.Payments[0].Amount = wei("2") },
		func(c *fsm.SignTransfer) { c.Transfer.From = cold },
		func(c *fsm.SignTransfer) { c.Transfer.Withdrawal = "w2" },
		func(c *fsm.SignTransfer) { c.Confirmation.IssuedAt++ },
	} {
		x.expect(forged(change), fsm.CodeDenied, "not a signature")
	}
	x.expect(confirmed(ether(0, "1", shop), "w1", x.clock.Add(time.Hour)), fsm.CodeDenied, "is dated")

	x.signs(first, transaction(0))
	x.reload()
	again := changed(first, func(c *fsm.SignTransfer) { c.Consumes = []string{"1/1"} })
	x.expect(again, fsm.CodeDenied, "signed already")
	x.wait(25 * time.Hour)
	x.signs(withFee(first, "0.002"))
	x.expect(confirmed(again, "w1", x.clock), fsm.CodeDenied, "signed already")
	x.wait(31 * time.Hour)
	x.expect(again, fsm.CodeDenied, "has expired")

	// An id outlasts a short period, for as long as its confirmation is valid.
	x = newExchange(t, changed(confirmedRules(), func(r *fsm.WalletRules) { r.Period = time.Minute }))
	x.signs(first)
	x.wait(23 * time.Hour)
	x.expect(again, fsm.CodeDenied, "signed already")
}

func TestTheTextOfAConfirmation(t *testing.T) {
	c := dollars(0, "1.5", shop, fsm.SetsAllowance)
	c.Transfer.Payments = append(c.Transfer.Payments, fsm.Payment{To: cold})
	c.Transfer.Withdrawal, c.Transfer.Kind, c.Transfer.Contract = "w-1", fsm.KindCall, usdc
	want := "conclave/v1/withdrawal\ncluster demo\nwallet hot\nid w-1\nissued 17\nchain 1\nfrom " + hot +
		"\nallow " + shop + " 1500000 " + usdc +
		"\npay " + cold + " 0 native\ncall " + usdc + " e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\n"
	if got := c.Transfer.ConfirmationText("demo", "hot", 17); got != want {
		t.Errorf("ledgers build this text themselves, and it has changed:\n%s", got)
	}
}

func TestTheLogHasEverySignature(t *testing.T) {
	x := newExchange(t, hotRules())
	x.signs(ether(3, "1", shop))
	c := dollars(3, "1.5", shop, fsm.SetsAllowance)
	c.ID, c.Transfer.Withdrawal = "second", "w=1"
	_, events := x.try(c)
	want := fsm.SignedTransaction{
		Kind: fsm.KindTransfer, ChainID: 1, ID: "second", From: hot, Nonce: "3", MaxFee: "0.001", Withdrawal: "w=1", Replaces: "tx1",
		Payments: []fsm.SignedPayment{{Amount: "1.5", Asset: "USDC", To: shop, Allowance: true}},
	}
	if len(events) != 1 || events[0].Subject != "wallet/hot" || !fsm.IsSubject(events[0].Subject) {
		t.Fatalf("%+v", events)
	}
	if diff := cmp.Diff(want, fsm.ParseSignedTransaction(events[0])); diff != "" {
		t.Error(diff)
	}
	if r, events := x.try(c); r.Code != fsm.CodeOK || len(events) != 0 {
		t.Errorf("a repeat: %s, %+v", r.Code, events)
	}
}

func bitcoinRules(perPeriod fsm.Decimal) fsm.WalletRules {
	return fsm.WalletRules{Period: aDay, Approvers: fsm.Approvers{Group: "treasury", Count: 2}, Chains: []fsm.ChainRules{{
		Fees:   fsm.FeeRules{PerTransaction: "0.001", PerPeriod: "1"},
		Limits: []fsm.Limit{{Asset: "BTC", To: []string{fsm.ToAny}, PerPeriod: perPeriod}},
	}}}
}

// bitcoins spends inputs that are named by letters.
func bitcoins(inputs, amount, to string) fsm.SignTransfer {
	return fsm.SignTransfer{
		Name: "hot", Consumes: strings.Split(inputs, ""), Fee: "1000", Size: 1,
		Transfer: fsm.Transfer{Kind: fsm.KindTransfer, Payments: []fsm.Payment{{To: to, Amount: inUnits(amount, 8)}}},
	}
}

func TestBitcoinTransactionsThatAllShareAnInput(t *testing.T) {
	x := newExchange(t, bitcoinRules("2"))
	x.signs(bitcoins("ab", "1", shop), bitcoins("bc", "1", shop), bitcoins("b", "0.5", cold))
	x.wantSpent("1 0.00001")
	x.signs(bitcoins("cd", "1", shop)) // it can be mined with the first one
	x.wantSpent("2 0.00002")
	x.reload()
	x.expect(bitcoins("a", "1", shop), fsm.CodeBudget, "") // and this one with the second

	back := changed(bitcoins("b", "3", hot), func(c *fsm.SignTransfer) { c.Transfer.Payments[0].Own = true })
	x.signs(back, changed(back, func(c *fsm.SignTransfer) { c.Fee = "2000" }))
	x.wantSpent("2 0.00003")
	back.Consumes = []string{"z"} // it replaces nothing, so it is a sweep
	x.expect(back, fsm.CodeDenied, "own addresses")

	rules := bitcoinRules("")
	rules.Chains[0].Limits[0].ApprovalAfter = "1"
	x = newExchange(t, rules)
	x.signs(bitcoins("a", "1", cold))
	if seen := x.approves(bitcoins("b", "2", shop)); !strings.Contains(seen, "chain: bitcoin mainnet\npays: 2 BTC to "+shop) {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.signs(bitcoins("cd", "2", shop), bitcoins("ad", "2", shop))
	x.expect(bitcoins("c", "2", shop), fsm.CodeNeedsApproval, "")
}

// given is a signature in a model that keeps all of them.
type given struct {
	inputs string
	amount int
	at     fsm.Time
}

// mostThatCanBeMined tries every set of transactions without a common input.
func mostThatCanBeMined(all []given, used string) (most int) {
	for i, g := range all {
		if !strings.ContainsAny(g.inputs, used) {
			most = max(most, g.amount+mostThatCanBeMined(all[i+1:], used+g.inputs))
		}
	}
	return most
}

// TestNoWindowExceedsItsLimit compares the totals with a search. With one input for each transaction, as on Ethereum, they are equal,
// so nothing is refused that would fit.
func TestNoWindowExceedsItsLimit(t *testing.T) {
	random := seed.Rand(t)
	for round := range 4 {
		x := newExchange(t, bitcoinRules("20"))
		single := round%2 == 0
		var window []given
		for step := range 150 {
			x.wait(time.Duration(random.IntN(5)) * time.Hour)
			window = slices.DeleteFunc(window, func(g given) bool { return !g.at.Add(aDay).After(x.clock) })
			g := given{amount: 1 + random.IntN(9), at: x.clock}
			for _, input := range random.Perm(6)[:1+(round%2)*random.IntN(3)] {
				g.inputs += string(rune('a' + input))
			}
			r, _ := x.applyEntry(fsm.Entry{Command: bitcoins(g.inputs, fmt.Sprint(g.amount), shop), Actor: x.app.id})
			most := mostThatCanBeMined(append(slices.Clip(window), g), "")
			if signed := r.Code == fsm.CodeOK; signed && most > 20 || !signed && (r.Code != fsm.CodeBudget || single && most <= 20) {
				t.Fatalf("round %d, step %d: %s, and %d could be mined: %s", round, step, r.Code, most, r.Message)
			} else if signed {
				window = append(window, g)
			}
			if spent := strings.Fields(x.spent())[0]; single && spent != fmt.Sprint(mostThatCanBeMined(window, "")) {
				t.Fatalf("round %d, step %d: spent %s of %v", round, step, spent, window)
			}
			if step%50 == 49 {
				x.reload()
			}
		}
	}
}

// TestATighteningAllowsNothingNew has one wallet get random rules that count as tighter, and another keep the old ones. Whatever the
// first one signs without approvers, the second one does.
func TestATighteningAllowsNothingNew(t *testing.T) {
	random, destinations := seed.Rand(t), []string{cold, shop, haven, mallory}
	draw := func() fsm.WalletRules {
		rules, groups := bitcoinRules(""), make([][]string, 3)
		for _, to := range destinations[:3] {
			i := random.IntN(3)
			groups[i] = append(groups[i], to)
		}
		if groups[0] = []string{fsm.ToAny}; random.IntN(2) == 0 {
			groups[0] = nil
		}
		rules.Chains[0].Limits = nil
		for _, to := range slices.DeleteFunc(groups, func(to []string) bool { return to == nil }) {
			limit := fsm.Limit{Asset: "BTC", To: to, PerPeriod: fsm.Decimal(fmt.Sprint(3 + random.IntN(2)))}
			rules.Chains[0].Limits = append(rules.Chains[0].Limits, limit)
		}
		return rules
	}
	x := newExchange(t, draw())
	for round := range 60 {
		was, next := draw(), draw()
		for next.WhyLooser(&was, fsm.Bitcoin) != "" {
			next = draw()
		}
		tightened, kept := fmt.Sprint("tightened", round), fmt.Sprint("kept", round)
		x.must(walletKey(tightened, fsm.Bitcoin, was))
		x.must(walletKey(kept, fsm.Bitcoin, was))
		for step := range 24 {
			if step == 12 && round%10 == 0 { // totals that were recounted must be those that a snapshot gives
				uses := func() []fsm.LimitUse {
					return x.m.State().Wallets().Uses(x.m.State().Wallets().Of(fsm.KeyName(tightened)))
				}
				before := uses()
				x.reload()
				if diff := cmp.Diff(before, uses()); diff != "" {
					t.Fatal(diff)
				}
			}
			if step == 6 {
				x.must(fsm.SetWalletRules{Name: fsm.KeyName(tightened), Rules: next})
			}
			c := bitcoins(string(rune('a'+step)), "1", destinations[random.IntN(4)])
			c.Name = fsm.KeyName(tightened)
			if r, _ := x.applyEntry(fsm.Entry{Command: c, Actor: x.app.id}); r.Code != fsm.CodeOK {
				continue
			}
			c.Name = fsm.KeyName(kept)
			if r, _ := x.applyEntry(fsm.Entry{Command: c, Actor: x.app.id}); r.Code != fsm.CodeOK {
				t.Fatalf("%+v\nallows what\n%+v\nrefuses: %s", next.Chains[0].Limits, was.Chains[0].Limits, r.Message)
			}
		}
	}
}

// BenchmarkAFullWindow reports what a transaction takes inside its window, and what it adds to a change of the rules.
func BenchmarkAFullWindow(b *testing.B) {
	const transactions = 50_000
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	s := newStage(b)
	s.must(changed(s.init(true), func(c *fsm.InitCluster) { c.FeatureLevel = 2 }))
	s.genesis(2, "ada", "bo", "cy")
	rules := changed(withoutApproval(), func(r *fsm.WalletRules) { r.Approvers, r.Chains[0].Fees.PerPeriod = fsm.Approvers{}, "1000" })
	s.must(walletKey("hot", fsm.Ethereum, rules))
	empty := heap()
	for nonce := range uint64(transactions) {
		c := ether(nonce, "0.0001", shop)
		c.ID, c.Consumes = fmt.Sprintf("0x%064x", nonce), []string{fmt.Sprint("1/", hot, "/", nonce)}
		if r, _ := s.applyEntry(fsm.Entry{Command: c, Actor: alice}); r.Code != fsm.CodeOK {
			b.Fatal(r.Message)
		}
		s.log = nil
	}
	full := heap()
	for b.Loop() {
		rules.Period += time.Second
		s.must(setRules(rules))
	}
	b.ReportMetric((full-empty)/transactions, "bytes/transaction")
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N)/transactions, "µs/transaction")
}
