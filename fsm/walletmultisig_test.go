package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestAMultisigWalletGetsItsDescriptorOnce(t *testing.T) {
	x := newExchange(t, hotRules())
	rules := bitcoinRules("2")
	rules.Addresses, rules.Approvers = 10, hotRules().Approvers
	create := walletKey("shared", fsm.Bitcoin, rules)
	create.Wallet.Account.Multisig = true
	if r := x.m.State().Admits(create); r.Code == fsm.CodeOK {
		t.Error("feature level 2 admits a multisig wallet")
	}
	x = x.raised()
	x.turnsDown(create, fsm.CodeInvalid, "account is malformed") // it can have no address yet
	create.Wallet.Account.Address = ""
	x.must(create)
	shared := func() *fsm.Wallet { return x.m.State().Wallets().Of("shared") }
	pay := bitcoins("a", "0.1", shop)
	pay.Name = "shared"
	x.expect(pay, fsm.CodeState, "signs nothing until its rules have the descriptor")

	rules.Descriptor = "wsh(ours,theirs)"
	fix := fsm.SetWalletRules{Name: "shared", Rules: rules}
	x.turnsDown(fix, fsm.CodeInvalid, "first address is malformed")
	x.turnsDown(setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.Descriptor = "wsh()" })), fsm.CodeInvalid, "script multisig")
	fix.Address = cold
	before := x.m.State().Applied()
	id := x.asks(fix)
	if seen := x.words(id); !strings.Contains(seen, "rules.descriptor: wsh(ours,theirs)") || !strings.Contains(seen, "address: "+cold) {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.by(x.olga, fsm.CodeOK, x.verdict(x.olga, id, true))
	x.by(x.omar, fsm.CodeOK, x.verdict(x.omar, id, true))
	if _, events := x.apply(fix); !slices.ContainsFunc(events, fsm.Event.AddsIrreplaceableData) {
		t.Errorf("no increment would save the descriptor: %v", events)
	}
	x.reload()
	inBackup := func(index uint64) bool {
		return slices.Contains(x.m.State().Wallets().FirstBackedUpBy(index), shared())
	}
	if shared().Account.Address != cold || inBackup(before) || !inBackup(x.m.State().Applied()) {
		t.Errorf("only a backup with the descriptor counts: %+v", shared())
	}
	x.signs(pay)

	for _, other := range []string{"", "wsh(ours,mallory)"} {
		fix.Rules.Descriptor = other
		x.turnsDown(fix, fsm.CodeConflict, "is fixed")
	}
	fix.Rules.Descriptor, fix.Rules.Addresses, fix.Address = rules.Descriptor, 5, mallory
	if _, events := x.apply(fix); shared().Rules.Addresses != 5 || shared().Account.Address != cold ||
		slices.ContainsFunc(events, fsm.Event.AddsIrreplaceableData) {
		t.Errorf("after a tightening: %+v", shared())
	}
}

// bySafe turns a transaction into a SafeTx message with the same nonce.
func bySafe(safe string, c fsm.SignTransfer) fsm.SignTransfer {
	c.Transfer.From, c.Transfer.BySafe, c.Fee, c.Size = safe, true, "", 0
	c.Consumes = []string{fsm.ConsumedNonce(1, safe, *c.Nonce)}
	return c
}

func TestACountedSafePaysWithinTheLimits(t *testing.T) {
	safe, disperse := address("safe"), address("disperse")
	x := atLevel3(t, withChain(func(c *fsm.ChainRules) { c.CountedSafes, c.Batches = []string{safe}, []string{disperse} }))
	x.signs(bySafe(safe, ether(0, "4", shop)), bySafe(safe, ether(0, "5", mallory)), bySafe(safe, transaction(0)))
	x.wantSpent("5 0 0") // the Safe executes one of them
	x.signs(ether(0, "1", shop), bySafe(safe, ether(1, "4", shop)))
	x.wantSpent("10 0 0.001")
	x.expect(bySafe(safe, ether(2, "6", shop)), fsm.CodeDenied, "per transaction")
	x.expect(bySafe(cold, ether(2, "1", shop)), fsm.CodeDenied, "counted_safes does not list")
	x.expect(bySafe(safe, dollars(2, "1", disperse, fsm.SetsAllowance)), fsm.CodeDenied, "no limit allows")
	if seen := x.approves(bySafe(safe, ether(2, "2", shop))); !strings.Contains(seen, "sender: "+safe+"\nsigned as: an owner") {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.signs(bySafe(safe, ether(3, "2", shop)))
	x.expect(bySafe(safe, ether(4, "2", shop)), fsm.CodeNeedsApproval, "")

	call := transaction(5)
	call.Transfer.Kind, call.Transfer.Contract = fsm.KindSafe, safe
	x.expect(call, fsm.CodeDenied, "safes does not list")
	x.turnsDown(setRules(withChain(func(c *fsm.ChainRules) { c.CountedSafes = []string{"any"} })), fsm.CodeInvalid, "counted_safes: each")
	coins := bitcoinRules("1")
	coins.Chains[0].CountedSafes = []string{safe}
	x.turnsDown(walletKey("coins", fsm.Bitcoin, coins), fsm.CodeInvalid, "signs for no Safe")
}

func TestMovingASafeBetweenTheListsNeedsApprovers(t *testing.T) {
	lists := func(approved, counted []string) *fsm.WalletRules {
		return new(withChain(func(c *fsm.ChainRules) { c.Safes, c.CountedSafes = approved, counted }))
	}
	one := []string{cold}
	for i, c := range []struct {
		was, now *fsm.WalletRules
		loosens  bool
	}{
		{lists(one, nil), lists(one, one), true},
		{lists(one, one), lists(one, nil), true},
		{lists(one, one), lists(nil, one), false},
		{lists(one, one), lists(nil, nil), false},
	} {
		if why := c.now.WhyLooser(c.was, fsm.Ethereum); (why != "") != c.loosens {
			t.Errorf("case %d: %q", i, why)
		}
	}
}
