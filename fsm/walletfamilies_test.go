package fsm_test

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func TestTheFamiliesOfAReleasedLevelAreFrozen(t *testing.T) {
	for level, want := range map[uint32][]fsm.Family{
		2: {fsm.Ethereum, fsm.Bitcoin},
		3: {fsm.Ethereum, fsm.Bitcoin, fsm.Tron, fsm.Solana},
		4: {fsm.Ethereum, fsm.Bitcoin, fsm.Tron, fsm.Solana},
		5: {fsm.Ethereum, fsm.Bitcoin, fsm.Tron, fsm.Solana},
		6: {fsm.Ethereum, fsm.Bitcoin, fsm.Tron, fsm.Solana},
		7: {fsm.Ethereum, fsm.Bitcoin, fsm.Tron, fsm.Solana},
	} {
		if got := fsm.Families(level); !slices.Equal(got, want) {
			t.Errorf("feature level %d has %v: a new family needs a level that is not released", level, got)
		}
	}
}

func tronRules() fsm.WalletRules {
	return withChain(func(c *fsm.ChainRules) {
		c.ChainID, c.Fees = 0, fsm.FeeRules{PerTransaction: "2", PerPeriod: "50"}
		c.Limits = []fsm.Limit{{Asset: "TRX", To: []string{fsm.ToAny}, PerPeriod: "6", ApprovalAfter: "2"}}
	})
}

// onTron is an exchange whose wallet "hot" has no nonce.
func onTron(t *testing.T, rules fsm.WalletRules) *exchange {
	x := hiring(t).raised()
	x.must(walletKey("hot", fsm.Tron, rules))
	return x
}

// tronPayment pays 2 TRX and a fee of 1 in a transaction with these bytes.
func tronPayment(bytes, to string) fsm.SignTransfer {
	transfer := fsm.Transfer{Kind: fsm.KindTransfer, From: hot, Payments: []fsm.Payment{{To: to, Amount: "2000000"}}}
	return fsm.SignTransfer{Name: "hot", Transfer: transfer, Consumes: []string{bytes}, Fee: "1000000", Size: 100, ID: bytes}
}

func withMemo(c fsm.SignTransfer, memo string) fsm.SignTransfer { c.Transfer.Memo = memo; return c }

func delegating(bytes string, kind fsm.TransferKind) fsm.SignTransfer {
	c := tronPayment(bytes, shop)
	c.Transfer = fsm.Transfer{Kind: kind, From: hot, Delegation: fsm.Delegation{To: cold, Staked: "9000500000"}}
	return c
}

func TestAFamilyHasItsOwnKeysAndRules(t *testing.T) {
	x, create := hiring(t), walletKey("second", fsm.Solana, withChain(func(c *fsm.ChainRules) { c.ChainID, c.Limits = 0, nil }))
	refuses := func(c fsm.CreateKey, says string) {
		t.Helper()
		if r, _ := x.apply(c); r.Code != fsm.CodeInvalid || !strings.Contains(r.Message, says) {
			t.Errorf("%s: %s; want %s", r.Code, r.Message, says)
		}
	}
	refuses(create, `a wallet is for ethereum or bitcoin, not for "solana"`)
	x.raised()
	refuses(create, "Ed25519 key")
	create.Algorithm = "ed25519"
	refuses(changed(create, func(c *fsm.CreateKey) { c.Wallet = walletKey("second", fsm.Solana, hotRules()).Wallet }),
		"the rules of a Solana wallet have only fees, limits and tokens, and no chain_id")
	refuses(walletKey("hot", fsm.Tron, changed(tronRules(), func(r *fsm.WalletRules) { r.Chains[0].Batches = []string{cold} })),
		"a Tron wallet calls no batch contracts")
	x.must(create)
	x.expect(changed(delegating("a", fsm.KindDelegation), func(c *fsm.SignTransfer) { c.Name = "second" }), fsm.CodeInvalid, "no transactions")
}

func TestWithoutANonceAnApprovalIsSpentByOneSignature(t *testing.T) {
	x := onTron(t, tronRules())
	x.signs(tronPayment("a", shop), tronPayment("a", shop))
	x.wantSpent("2 1")
	for _, bytes := range []string{"b", "c"} {
		want := "name: hot\nkind: transfer\nchain: tron\nsender: " + hot + "\npays: 2 TRX to " + shop + "\nfee at most: 2 TRX"
		if seen := x.approves(tronPayment("expired", shop)); seen != want {
			t.Errorf("approvers saw\n%s", seen)
		}
		x.wait(time.Hour)
		x.signs(tronPayment("a", shop), tronPayment(bytes, shop), tronPayment(bytes, shop)) // a repeat leaves the approval alone
		x.reload()
	}
	x.wantSpent("6 3")
	x.expect(tronPayment("d", shop), fsm.CodeBudget, "it has spent 6 of its limit of 6")
	x.expect(changed(tronPayment("a", shop), func(c *fsm.SignTransfer) { c.Transfer = fsm.Transfer{Kind: fsm.KindCancellation} }),
		fsm.CodeInvalid, "a Tron wallet has no transactions of the kind cancellation")
}

func TestWithoutANonceAConfirmationIsForOneTransaction(t *testing.T) {
	rules := hourly(tronRules())
	rules.Chains[0].Limits[0].ApprovalAfter = ""
	rules.Chains[0].Limits[0].ConfirmedBy, _ = x509.MarshalPKIXPublicKey(privateKey("ledger").Public())
	x := onTron(t, rules)
	first := confirmed(tronPayment("a", shop), "w1", x.clock)
	rebuilt := changed(first, func(c *fsm.SignTransfer) { c.Consumes, c.ID = []string{"b"}, "b" })
	x.signs(first, first)
	x.expect(confirmed(tronPayment("a", shop), "w2", x.clock), fsm.CodeDenied, "not for withdrawal w2")
	for range 2 { // also when the first has left the window
		x.expect(rebuilt, fsm.CodeDenied, "the chain could execute both")
		x.expect(confirmed(rebuilt, "w1", x.clock), fsm.CodeDenied, "the chain could execute both")
		x.wait(2 * time.Hour)
	}
	x.expect(changed(rebuilt, func(c *fsm.SignTransfer) { c.Transfer.Withdrawal = "w1.2" }), fsm.CodeDenied, "not a signature")
	second := confirmed(rebuilt, "w1.2", x.clock)
	x.expect(withMemo(second, "for mallory"), fsm.CodeDenied, "not a signature")
	lost := x.loses(func(signs func(fsm.SignTransfer)) { signs(second) })
	x.countAgain(lost)
	x.wantSpent("2 1")
	x.expect(confirmed(tronPayment("c", shop), "w1.2", x.clock), fsm.CodeDenied, "the chain could execute both")
	x.wait(2 * aDay)
	x.expect(rebuilt, fsm.CodeDenied, "has expired")
}

func TestAMemoIsShownConfirmedAndRecorded(t *testing.T) {
	x, c := onTron(t, tronRules()), withMemo(tronPayment("a", shop), "7, pay=1\n")
	if got := x.history(c); got.Memo != c.Transfer.Memo || len(got.Payments) != 1 {
		t.Errorf("the history has %+v", got)
	}
	if text := c.Transfer.ConfirmationText("c", "hot", 1); !strings.HasSuffix(text, " native\nmemo 372c207061793d310a\n") {
		t.Errorf("ledgers build this text themselves, and it has changed:\n%s", text)
	}
	if seen := x.approves(withMemo(tronPayment("b", shop), "7\n")); !strings.Contains(seen, `memo: "7\n"`) {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.expect(withMemo(tronPayment("b", shop), "8"), fsm.CodeNeedsApproval, "")
	x.expect(withMemo(c, strings.Repeat("a", fsm.MaxMemo+1)), fsm.CodeInvalid, "a memo is text")
}

func TestADelegationCountsOnlyItsFee(t *testing.T) {
	x, c := onTron(t, tronRules()), delegating("a", fsm.KindDelegation)
	got := x.history(c)
	if want := (fsm.SignedPayment{Amount: "9000.5", Asset: "TRX", To: cold, Own: true}); *got.Delegation != want || len(got.Payments) > 0 {
		t.Errorf("the history has %+v", got)
	}
	x.countAgain(x.loses(func(signs func(fsm.SignTransfer)) { signs(delegating("b", fsm.KindUndelegation)) }))
	x.wantSpent("0 2")
	words := x.m.State().Wallets().Assess(&c, fsm.OpSignTransfer, "").Words()
	if !slices.Contains(words, "energy of: 9000.5 TRX staked, for "+cold+", an address of the wallet") {
		t.Errorf("approvers would see %q", words)
	}
	for _, change := range []func(*fsm.SignTransfer){
		func(c *fsm.SignTransfer) { c.Transfer.Kind = fsm.KindTransfer },
		func(c *fsm.SignTransfer) { c.Transfer.Delegation.To = "" },
		func(c *fsm.SignTransfer) { c.Transfer.Payments = []fsm.Payment{{To: shop}} },
	} {
		x.expect(changed(c, change), fsm.CodeInvalid, "malformed")
	}
}

func TestWithoutANonceARescuePaysForEachAttempt(t *testing.T) {
	x := onTron(t, tronRules())
	x.must(ofHot(fsm.ActionCompromise))
	x.approves(tronPayment("expired", haven))
	x.signs(tronPayment("a", haven), tronPayment("a", haven))
	x.expect(tronPayment("b", haven), fsm.CodeNeedsApproval, "")

	plan := rescuePlan(func(p *fsm.RescuePlan) { p.Addresses, p.Calls, p.Budgets = 0, nil, []fsm.RescueBudget{{Amount: "3"}} })
	x.approved(plan, x.olga, x.omar)
	x.expect(withMemo(tronPayment("m", haven), "for mallory"), fsm.CodeNeedsApproval, "covers no memo")
	x.signs(tronPayment("b", haven), tronPayment("b", haven), tronPayment("c", haven), delegating("d", fsm.KindDelegation))
	x.wantRescueSpent("3")
	x.expect(tronPayment("e", haven), fsm.CodeNeedsApproval, "has spent 3 of its budget")
}

func withID(c fsm.SignTransfer, id string) fsm.SignTransfer { c.Transfer.Withdrawal = id; return c }

func TestWithoutANonceTheSameBytesOpenNoSecondRequest(t *testing.T) {
	x := onTron(t, tronRules())
	x.signs(tronPayment("small", cold))
	first := withID(tronPayment("a", shop), "w1")
	x.approves(first)
	x.signs(first, tronPayment("a", shop), first)
	x.wantSpent("4 2")
	x.expect(withID(tronPayment("b", shop), "w1"), fsm.CodeDenied, "the chain could execute both")
	x.expect(tronPayment("b", shop), fsm.CodeNeedsApproval, "")
}

func TestWithoutANonceAnIDOutlastsAShortPeriod(t *testing.T) {
	x, rebuilt := onTron(t, hourly(tronRules())), withID(tronPayment("b", shop), "w1")
	x.signs(withID(tronPayment("a", shop), "w1"))
	for _, c := range []fsm.SignTransfer{rebuilt, withID(tronPayment("a", shop), "w2")} {
		if a := x.m.State().Wallets().Assess(&c, fsm.OpSignTransfer, ""); a.Result.Code != fsm.CodeDenied || !a.Routine {
			t.Errorf("a correct client can get this refusal, and it is taken for misuse: %s", a.Result.Message)
		}
	}
	x.wait(23 * time.Hour)
	x.expect(rebuilt, fsm.CodeDenied, "the chain could execute both")
	x.wait(2 * time.Hour)
	x.signs(rebuilt)
}

func TestAUsedIDOrARevocationOutdatesARequest(t *testing.T) {
	x := onTron(t, changed(tronRules(), func(r *fsm.WalletRules) { r.Chains[0].Limits[0].ApprovalAfter = "1" }))
	asks := func(id string) string {
		return x.expect(withID(tronPayment("a", shop), id), fsm.CodeNeedsApproval, "").Request
	}
	why := func(id string) string {
		r := x.m.State().Approvals().Request(id)
		c, _ := fsm.DecodeCommand(r.Command)
		return x.m.State().Wallets().WhyOutdated(r, c)
	}
	first, second := asks("w1"), asks("w2")
	x.signs(changed(withID(tronPayment("b", shop), "w1"), func(c *fsm.SignTransfer) { c.Transfer.Payments[0].Amount = "1" }))
	if !strings.Contains(why(first), "withdrawal w1 was signed") || why(second) != "" {
		t.Errorf("after the first id was used: %q, %q", why(first), why(second))
	}
	x.must(ofHot(fsm.ActionCompromise))
	if !strings.Contains(why(second), "the wallet is compromised") {
		t.Errorf("after the revocation: %q", why(second))
	}
}
