package fsm_test

import (
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func address(name string) string { return fmt.Sprintf("0x%x", digest(name)[:20]) }

var hot, usdc, cold, shop, mallory, haven = address("hot"), address("usdc"), address("cold"), address("shop"), address("mallory"),
	address("haven")

// inUnits is a decimal amount in the smallest unit of an asset.
func inUnits(amount string, decimals int64) fsm.Units {
	n, _ := new(big.Rat).SetString(amount)
	return fsm.UnitsOf(n.Mul(n, new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(decimals), nil))).Num())
}

func wei(amount string) fsm.Units { return inUnits(amount, 18) }

func hotRules() fsm.WalletRules {
	return fsm.WalletRules{
		Period: aDay, Approvers: fsm.Approvers{Group: "treasury", Count: 2}, Rescue: haven,
		Chains: []fsm.ChainRules{{
			ChainID: 1, Fees: fsm.FeeRules{PerTransaction: "0.02", PerPeriod: "1"},
			Tokens: []fsm.Asset{{Symbol: "USDC", Contract: usdc, Decimals: 6}},
			Limits: []fsm.Limit{
				{Asset: "ETH", To: []string{fsm.ToAny}, PerTransaction: "5", PerPeriod: "20", ApprovalAfter: "10"},
				{Asset: "USDC", To: []string{cold, shop}, PerPeriod: "1000"},
			},
		}},
	}
}

func withChain(change func(*fsm.ChainRules)) fsm.WalletRules {
	r := hotRules()
	change(&r.Chains[0])
	return r
}

// withLimit changes the limit on ether.
func withLimit(change func(*fsm.Limit)) fsm.WalletRules {
	return withChain(func(c *fsm.ChainRules) { change(&c.Limits[0]) })
}

func withoutApproval() fsm.WalletRules { return withLimit(func(l *fsm.Limit) { l.ApprovalAfter = "" }) }

func walletKey(name string, chain fsm.Family, rules fsm.WalletRules) fsm.CreateKey {
	account := fsm.Account{Chain: chain, Address: address(name)}
	if chain == fsm.Bitcoin {
		account.Network = "mainnet"
	}
	if rules.Addresses > 0 {
		account.Extended = "xpub"
	}
	return fsm.CreateKey{
		ID: fsm.KeyID(uuid(name)), Name: fsm.KeyName(name), Algorithm: "ecdsa-secp256k1", Material: ownMaterial(name),
		Wallet: &fsm.NewWallet{Account: account, Rules: rules},
	}
}

// exchange is a cluster with the wallet "hot", an application that signs with it, and three approvers.
type exchange struct {
	*stage
	app, olga, omar, otto caller
	signed                int
}

// hiring is an exchange without a wallet.
func hiring(t *testing.T) *exchange {
	s := clusterAtLevel2(t)
	x := &exchange{stage: s, app: s.hire(fsm.RoleUser, "app", "b0")}
	x.olga, x.omar, x.otto = s.hire(fsm.RoleUser, "olga", "b1"), s.hire(fsm.RoleUser, "omar", "b2"), s.hire(fsm.RoleUser, "otto", "b3")
	s.must(fsm.ChangeGroup{Name: "treasury", Add: []fsm.Member{x.olga.member(), x.omar.member(), x.otto.member()}})
	return x
}

func newExchange(t *testing.T, rules fsm.WalletRules) *exchange {
	x, chain := hiring(t), fsm.Ethereum
	if len(rules.Chains) > 0 && rules.Chains[0].ChainID == 0 {
		chain = fsm.Bitcoin
	}
	x.must(walletKey("hot", chain, rules))
	return x
}

// transaction is one on chain 1 with a fee of 0.001 ether.
func transaction(nonce uint64, payments ...fsm.Payment) fsm.SignTransfer {
	t := fsm.Transfer{Kind: fsm.KindTransfer, ChainID: 1, From: hot, Payments: payments}
	if len(payments) == 0 {
		t.Kind = fsm.KindCancellation
	}
	return fsm.SignTransfer{Name: "hot", Transfer: t, Consumes: []string{fmt.Sprint("1/", nonce)}, Fee: wei("0.001"), Size: 100, Nonce: &nonce}
}

func ether(nonce uint64, amount, to string) fsm.SignTransfer {
	return transaction(nonce, fsm.Payment{To: to, Amount: wei(amount)})
}

func dollars(nonce uint64, amount, to string, change fsm.AllowanceChange) fsm.SignTransfer {
	return transaction(nonce, fsm.Payment{Token: usdc, To: to, Amount: inUnits(amount, 6), Allowance: change})
}

func withFee(c fsm.SignTransfer, fee string) fsm.SignTransfer {
	c.Fee = wei(fee)
	return c
}

// try proposes a transaction as the application, without a request id. Assess must foretell the result.
func (x *exchange) try(c fsm.SignTransfer) (fsm.Result, []fsm.Event) {
	x.t.Helper()
	if x.signed++; c.ID == "" {
		c.ID = fmt.Sprint("tx", x.signed)
	}
	s, op := x.m.State().At(x.clock), fsm.OpSignTransfer
	if k := s.KeyRecord(c.Name); k != nil {
		op = k.SigningAction()
	}
	told := s.Wallets().Assess(&c, op, x.app.id)
	r, events := x.applyEntry(fsm.Entry{Command: c.Command(op), Actor: x.app.id, Credential: x.app.shown})
	if r.Code != told.Result.Code && told.Approval == "" {
		x.t.Errorf("assessed as %s, and applied as %s: %s", told.Result.Code, r.Code, r.Message)
	}
	return r, events
}

func (x *exchange) expect(c fsm.SignTransfer, code fsm.Code, says string) fsm.Result {
	x.t.Helper()
	before := x.spent()
	r, _ := x.try(c)
	if r.Code != code || !strings.Contains(r.Message, says) {
		x.t.Fatalf("%s: %s; want %s: %s", r.Code, r.Message, code, says)
	}
	if code != fsm.CodeOK && x.spent() != before {
		x.t.Fatalf("a refusal has changed what is spent from %s to %s", before, x.spent())
	}
	return r
}

func (x *exchange) signs(all ...fsm.SignTransfer) {
	x.t.Helper()
	for _, c := range all {
		x.expect(c, fsm.CodeOK, "")
	}
}

// approves has a transaction wait, and two approvers sign its request. It returns what they saw.
func (x *exchange) approves(c fsm.SignTransfer) string {
	x.t.Helper()
	id := x.expect(c, fsm.CodeNeedsApproval, "").Request
	x.by(x.olga, fsm.CodeOK, x.verdict(x.olga, id, true))
	x.expect(c, fsm.CodeNeedsApproval, id)
	x.by(x.omar, fsm.CodeOK, x.verdict(x.omar, id, true))
	return x.words(id)
}

func (x *exchange) words(request string) string {
	x.t.Helper()
	c, err := fsm.DecodeCommand(x.m.State().Approvals().Request(request).Command)
	if err != nil {
		x.t.Fatal(err)
	}
	return strings.Join(fsm.Words(c), "\n")
}

// spent lists the totals of the limits of "hot" at the stage's time, and then that of its fees.
func (x *exchange) spent() string { return spentIn(x.m.State().At(x.clock)) }

func spentIn(s *fsm.State) string {
	var all []string
	if w := s.Wallets().Of("hot"); w != nil {
		for _, u := range s.Wallets().Uses(w) {
			all = append(all, string(u.Spent))
		}
	}
	return strings.Join(all, " ")
}

func (x *exchange) wantSpent(want string) {
	x.t.Helper()
	if got := x.spent(); got != want {
		x.t.Fatalf("spent %s, want %s", got, want)
	}
}

func (x *exchange) wait(d time.Duration) { x.clock = x.clock.Add(d) }

func setRules(r fsm.WalletRules) fsm.SetWalletRules { return fsm.SetWalletRules{Name: "hot", Rules: r} }

func ofHot(a fsm.Action) fsm.ChangeKey {
	return fsm.ChangeKey{Name: "hot", Action: a, Reason: "a reason"}
}

// reload goes on from a snapshot, so that everything that the state derives is rebuilt.
func (x *exchange) reload() {
	x.t.Helper()
	before := x.m.State()
	x.m = restored(x.t, snapshot(x.t, before))
	if after := x.m.State(); after.Digest() != before.Digest() || spentIn(after) != spentIn(before) {
		x.t.Fatalf("spent %s after a snapshot, and %s before", spentIn(after), spentIn(before))
	}
}

// beginEpoch has the custodians recover the cluster, and say that no revocation was lost.
func (x *exchange) beginEpoch() {
	x.t.Helper()
	x.beginEpochKnowing(true)
}

func (x *exchange) beginEpochKnowing(complete bool) {
	x.t.Helper()
	s := x.m.State()
	next, _ := s.Roster()
	next.Version, next.Previous, next.Signatures = next.Version+1, fsm.RosterHash(next), nil
	next.Nodes = next.Nodes[:1]
	c := fsm.BeginEpoch{
		Epoch: s.Cluster().Epoch + 1, Base: s.Applied(), Size: s.Tree().Size, Root: s.Tree().Root, Complete: complete, Reason: "fire",
		Expires: x.clock.Add(time.Hour),
	}
	signatures := func(message []byte) (all []fsm.RosterSignature) {
		for _, who := range []string{"ada", "bo"} {
			all = append(all, fsm.RosterSignature{Custodian: fsm.CustodianName(who), Signature: sign(who, message)})
		}
		return all
	}
	next.Signatures = signatures(fsm.RosterMessage(fsm.RosterHash(next)))
	c.Roster = next
	c.Signatures = signatures(fsm.EpochMessage(c))
	if r, _ := x.applyAlone(fsm.Entry{Command: c, Actor: alice}); r.Code != fsm.CodeOK {
		x.t.Fatal(r.Message)
	}
}

// TestAWalletDoesNothingElse walks the table of actions, so a use that is added later is refused too.
func TestAWalletDoesNothingElse(t *testing.T) {
	x := newExchange(t, hotRules())
	x.must(fsm.CreateKey{ID: fsm.KeyID(uuid("plain")), Name: "plain", Algorithm: "ecdsa-secp256k1", Material: ownMaterial("plain")})
	allowed := func(name fsm.KeyName) (ops []fsm.Action) {
		s := x.m.State()
		for d := range fsm.Deeds() {
			if k := s.KeyRecord(name); d.Uses() && s.Permit(d.Action, k, k.PrimaryVersion(), "a reason").Allowed {
				ops = append(ops, d.Action)
			}
		}
		return ops
	}
	if ops := allowed("plain"); slices.Contains(ops, fsm.OpSignTransfer) || slices.Contains(ops, fsm.OpSignRescue) {
		t.Errorf("an ordinary key can %v", ops)
	}
	for _, step := range []struct {
		after fsm.Action
		can   []fsm.Action
	}{
		{"", []fsm.Action{fsm.OpVerify, fsm.OpSignTransfer}},
		{fsm.ActionSuspend, []fsm.Action{fsm.OpVerify}},
		{fsm.ActionDeactivate, []fsm.Action{fsm.OpVerify}},
		{fsm.ActionResume, []fsm.Action{fsm.OpVerify, fsm.OpSignRescue}},
		{fsm.ActionCompromise, []fsm.Action{fsm.OpVerify, fsm.OpSignRescue}},
	} {
		if step.after != "" {
			x.must(ofHot(step.after))
		}
		if got := allowed("hot"); !slices.Equal(got, step.can) {
			t.Errorf("after %q a wallet can %v, want %v", step.after, got, step.can)
		}
	}
	other := ether(0, "1", shop)
	other.Name = "plain"
	x.expect(other, fsm.CodeInvalid, "not a wallet")
	other.Name = "absent"
	x.expect(other, fsm.CodeNotFound, "no key")
}

func TestAWalletHasOneKeyAndOneName(t *testing.T) {
	x := newExchange(t, hotRules())
	id, secret := fsm.KeyID(uuid("hot")), ownMaterial("hot")
	imported := func(c fsm.CreateKey) fsm.ImportKey { return fsm.ImportKey{Key: c, ImportKey: "n1/" + uuid("import")} }
	second := func(change func(*fsm.CreateKey)) fsm.CreateKey {
		return changed(walletKey("second", fsm.Ethereum, hotRules()), change)
	}

	x.turnsDown(fsm.ExportKey{Name: "hot", ID: id, Version: 1, Form: "f", Recipient: [32]byte{1}}, fsm.CodeState, "is a wallet")
	x.turnsDown(fsm.RotateKey{Name: "hot", ID: id, Version: 2, Material: ownMaterial(2)}, fsm.CodeInvalid, "never rotates")
	x.turnsDown(fsm.UpdateKey{Name: "hot", RotateEvery: new(aDay)}, fsm.CodeInvalid, "never rotates")
	x.turnsDown(importing("copy", "ecdsa-secp256k1", secret), fsm.CodeExists, "private key of a wallet")
	x.turnsDown(imported(second(func(c *fsm.CreateKey) { c.Material = secret })), fsm.CodeExists, "under another name")
	x.must(fsm.ImportPublicKey{Key: fsm.CreateKey{
		ID: fsm.KeyID(uuid("public")), Name: "public", Algorithm: "ecdsa-secp256k1", Material: fsm.Material{PublicKey: secret.PublicKey},
	}})

	x.must(importing("plain", "ecdsa-secp256k1", ownMaterial("plain")))
	next := fsm.RotateKey{Name: "plain", ID: fsm.KeyID(uuid("plain")), Version: 2, Material: secret}
	x.turnsDown(fsm.ImportVersion{Next: next, ImportKey: "n1/" + uuid("import")}, fsm.CodeExists, "private key of a wallet")
	x.turnsDown(imported(second(func(c *fsm.CreateKey) { c.Material = ownMaterial("plain") })), fsm.CodeExists, "not converted")

	for says, change := range map[string]func(*fsm.CreateKey){
		"cannot be exportable": func(c *fsm.CreateKey) { c.Material.Exportable = true },
		"never rotates":        func(c *fsm.CreateKey) { c.RotateEvery = aDay },
		"secp256k1":            func(c *fsm.CreateKey) { c.Algorithm = "ed25519" },
		"ethereum or bitcoin":  func(c *fsm.CreateKey) { c.Wallet.Account.Chain = "solana" },
		"account is malformed": func(c *fsm.CreateKey) { c.Wallet.Account.Address = "" },
		"period":               func(c *fsm.CreateKey) { c.Wallet.Rules.Period = 0 },
	} {
		x.turnsDown(second(change), fsm.CodeInvalid, says)
	}
	x.turnsDown(second(func(c *fsm.CreateKey) { c.Wallet.Rules.Approvers.Count = 4 }), fsm.CodeConflict, "only 3 can approve")
	x.must(imported(second(func(*fsm.CreateKey) {})))
	if x.m.State().KeyRecord("second").TakesImports() {
		t.Error("an imported wallet takes another version")
	}
	cluster(t, true).turnsDown(second(func(*fsm.CreateKey) {}), fsm.CodeUnsupported, "feature level 2")
}

func TestApproversOfANewWalletSeeItsRules(t *testing.T) {
	x := newExchange(t, hotRules())
	x.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "create", Quorum: 1}})
	rules := withChain(func(c *fsm.ChainRules) { c.Calls = []fsm.CallRule{{Contract: shop, Method: "0x01"}} })
	create := walletKey("second", fsm.Ethereum, rules)
	id := x.asks(create)
	for _, want := range []string{"ETH to any: per_transaction=5 per_period=20 approval_after=10", "USDC is " + usdc, "0x01 on " + shop} {
		if !strings.Contains(x.words(id), want) {
			t.Errorf("no %q in\n%s", want, x.words(id))
		}
	}
	x.by(custodian("bo"), fsm.CodeOK, x.verdict(custodian("bo"), id, true))
	create.Material, create.Wallet.Account.Address = ownMaterial("again"), address("again") // the node generates another key
	x.must(create)
}

func TestNoPeriodOfAClassEndsAWallet(t *testing.T) {
	x := newExchange(t, hotRules())
	class := daily(100, aDay)
	class.RotateEvery, class.OriginatorPeriod, class.RecipientPeriod = 5*time.Hour, 10*time.Hour, 20*time.Hour
	x.must(fsm.CreateClass{Class: class})
	x.must(changed(walletKey("second", fsm.Ethereum, hotRules()), func(c *fsm.CreateKey) { c.Class = class.Name }))
	x.wait(2 * aDay)
	x.must(fsm.SetKeyClass{Name: "hot", Class: class.Name, Reason: "its period has passed"})
	s := x.m.State()
	for _, name := range []fsm.KeyName{"hot", "second"} {
		if c := s.Schedule().Calendar(s.KeyRecord(name)); c.NextRotation != 0 || c.Versions[0] != (fsm.Period{}) {
			t.Errorf("%s: %+v", name, c)
		}
	}
	if due := s.Schedule().Due(x.clock.Add(1000*aDay), 10, nil); len(due) != 0 {
		t.Errorf("due: %+v", due)
	}
}

func TestMalformedRules(t *testing.T) {
	whole := func(change func(*fsm.WalletRules)) fsm.WalletRules { return changed(hotRules(), change) }
	many := make([]string, 800)
	for i := range many {
		many[i] = address(fmt.Sprint(i))
	}
	calls := func(rules ...fsm.CallRule) fsm.WalletRules {
		return withChain(func(c *fsm.ChainRules) { c.Calls = rules })
	}
	for says, rules := range map[string]fsm.WalletRules{
		"period between":                 whole(func(r *fsm.WalletRules) { r.Period = 400 * aDay }),
		"count must be":                  whole(func(r *fsm.WalletRules) { r.Approvers.Count = 0 }),
		`name "a b"`:                     whole(func(r *fsm.WalletRules) { r.Approvers.Group = "a b" }),
		"only an HD wallet":              whole(func(r *fsm.WalletRules) { r.Addresses = 5 }),
		"every message":                  whole(func(r *fsm.WalletRules) { r.Messages = []string{""} }),
		"rescue:":                        whole(func(r *fsm.WalletRules) { r.Rescue = "any" }),
		"chain 1 is listed twice":        whole(func(r *fsm.WalletRules) { r.Chains = append(r.Chains, r.Chains[0]) }),
		"about 600 addresses":            withLimit(func(l *fsm.Limit) { l.To = many }),
		"chain_id is missing":            withChain(func(c *fsm.ChainRules) { c.ChainID = 0 }),
		"fees alone":                     withChain(func(c *fsm.ChainRules) { c.Fees.PerPeriod = "" }),
		"max_calldata":                   withChain(func(c *fsm.ChainRules) { c.MaxCalldata = 1 << 20 }),
		"safes:":                         withChain(func(c *fsm.ChainRules) { c.Safes = []string{"any"} }),
		"the symbol":                     withChain(func(c *fsm.ChainRules) { c.Native = "E T H" }),
		"needs a contract, and at most":  withChain(func(c *fsm.ChainRules) { c.Tokens[0].Decimals = 78 }),
		"of another asset":               withChain(func(c *fsm.ChainRules) { c.Native = "USDC" }),
		"more than the 6 decimals":       withChain(func(c *fsm.ChainRules) { c.Limits[1].PerPeriod = "0.0000001" }),
		"USDC to " + cold + " is listed": withChain(func(c *fsm.ChainRules) { c.Limits = append(c.Limits, c.Limits[1]) }),
		"calls[0] needs a contract":      calls(fsm.CallRule{Contract: shop}),
		"approve cannot be listed":       calls(fsm.CallRule{Contract: shop, Method: "0x095ea7b3"}),
		"calls[1] is listed twice":       calls(fsm.CallRule{Contract: shop, Method: "0x01"}, fsm.CallRule{Contract: shop, Method: "0x01"}),
		`asset "BTC"`:                    withLimit(func(l *fsm.Limit) { l.Asset = "BTC" }),
		"to is missing":                  withLimit(func(l *fsm.Limit) { l.To = nil }),
		"or only any":                    withLimit(func(l *fsm.Limit) { l.To = []string{fsm.ToAny, shop} }),
		"can be split":                   withLimit(func(l *fsm.Limit) { l.PerPeriod, l.ApprovalAfter = "", "" }),
		"confirmed_by":                   withLimit(func(l *fsm.Limit) { l.ConfirmedBy = []byte("key") }),
		`"1e3" is not an amount`:         withLimit(func(l *fsm.Limit) { l.PerPeriod = "1e3" }),
		`"-1" is not an amount`:          withLimit(func(l *fsm.Limit) { l.PerTransaction = "-1" }),
		`"1." is not an amount`:          withLimit(func(l *fsm.Limit) { l.ApprovalAfter = "1." }),
	} {
		if err := rules.Check(fsm.Account{Chain: fsm.Ethereum}); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %s", err, says)
		}
	}
	for says, rules := range map[string]fsm.WalletRules{"no chain_id": hotRules(), "no messages": {Period: aDay, Messages: []string{"a"}}} {
		if err := rules.Check(fsm.Account{Chain: fsm.Bitcoin}); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %s", err, says)
		}
	}
	newExchange(t, hotRules()).turnsDown(setRules(fsm.WalletRules{}), fsm.CodeInvalid, "period")
}

func TestOnlyTighterRulesNeedNoApprovers(t *testing.T) {
	base := func(change func(*fsm.WalletRules, *fsm.ChainRules)) fsm.WalletRules {
		r := hotRules()
		r.Messages, r.Addresses = []string{"Log in"}, 10
		c := &r.Chains[0]
		c.Fees.DataPerByte, c.Safes, c.Limits[1].ConfirmedBy = "0.000001", []string{cold}, []byte("ledger")
		c.Calls, c.TypedData = []fsm.CallRule{{Contract: shop, Method: "0x01", Approval: true}}, []fsm.CallRule{{Contract: shop, Method: "Order"}}
		c.Limits = append(c.Limits, fsm.Limit{Asset: "ETH", To: []string{cold}, PerPeriod: "100"})
		change(&r, c)
		return r
	}
	type R = *fsm.WalletRules
	type C = *fsm.ChainRules
	was := base(func(R, C) {})
	for i, c := range []struct {
		change func(R, C)
		says   string
	}{
		{func(R, C) {}, ""},
		{func(r R, _ C) {
			r.Period, r.Approvers.Count, r.Addresses, r.Messages = 2*aDay, 3, 5, []string{"Log in to"}
		}, ""},
		{func(r R, _ C) { r.Chains = nil }, ""},
		{func(_ R, c C) {
			c.Limits[0].PerPeriod, c.Limits[1].PerTransaction, c.Fees.PerPeriod = "19.999999999999999999", "1", "1.0"
		}, ""},
		{func(_ R, c C) {
			c.Limits[1].To, c.Calls, c.Safes, c.TypedData[0].Approval = []string{shop}, nil, nil, true
		}, ""},
		{func(_ R, c C) { c.Limits[0].To, c.Limits[0].ConfirmedBy = []string{shop}, []byte("ledger") }, ""},
		{func(_ R, c C) { c.Limits = c.Limits[:2] }, ""}, // cold falls under the lower limit for any address
		{func(r R, _ C) { r.Period = time.Hour }, "period is shorter"},
		{func(r R, _ C) { r.Approvers.Count = 1 }, "fewer people"},
		{func(r R, _ C) { r.Approvers = fsm.Approvers{Group: "friends", Count: 3} }, "or others"},
		{func(r R, _ C) { r.Approvers = fsm.Approvers{} }, "or others"},
		{func(r R, _ C) { r.Rescue = mallory }, "rescue"},
		{func(r R, _ C) { r.Addresses = 11 }, "range"},
		{func(r R, _ C) { r.Messages = []string{"Log"} }, "messages"},
		{func(_ R, c C) { c.ChainID = 10 }, "chain 10 is new"},
		{func(_ R, c C) { c.Tokens[0].Decimals = 18 }, "asset"},
		{func(_ R, c C) { c.Tokens[0].Contract = mallory }, "asset"},
		{func(_ R, c C) { c.Fees.PerTransaction = "0.021" }, "fees"},
		{func(_ R, c C) { c.Fees.DataPerByte = "" }, "data fees"},
		{func(_ R, c C) { c.MaxCalldata = fsm.MaxCalldata }, "calldata"},
		{func(_ R, c C) { c.Safes = []string{mallory} }, "Safe"},
		{func(_ R, c C) { c.Calls[0].Approval = false }, "a call"},
		{func(_ R, c C) { c.TypedData[0].Method = "Permit" }, "a call"},
		{func(_ R, c C) { c.Limits[0].PerTransaction = "" }, "allows more"},
		{func(_ R, c C) { c.Limits[0].ApprovalAfter = "10.1" }, "allows more"},
		{func(_ R, c C) { c.Limits[1].ConfirmedBy = []byte("mallory") }, "allows more"},
		{func(_ R, c C) { c.Limits[2].To = []string{cold, mallory} }, "allows more"},
		{func(_ R, c C) { c.Limits[1].To = []string{fsm.ToAny} }, "USDC to any is new"},
		{func(_ R, c C) { c.Limits[2].To = []string{fsm.ToOwn} }, "ETH to own is new"},
		{func(_ R, c C) { // two small limits are more than one
			c.Limits = append(c.Limits, changed(c.Limits[0], func(l *fsm.Limit) { l.To, l.PerPeriod = []string{mallory}, "1" }))
		}, "counted apart"},
	} {
		next := base(c.change)
		if got := next.WhyLooser(&was, fsm.Ethereum); !strings.Contains(got, c.says) || (got == "") != (c.says == "") {
			t.Errorf("change %d: %q, want %q", i, got, c.says)
		}
	}
}

func TestChangingRules(t *testing.T) {
	x := newExchange(t, withoutApproval())
	x.signs(ether(0, "5", shop), dollars(1, "900", cold, fsm.NoAllowance))

	tight := withLimit(func(l *fsm.Limit) { l.PerPeriod, l.ApprovalAfter = "4", "" })
	tight.Chains[0].Limits[1].To = []string{shop}
	if r := x.must(setRules(tight)); r.Barrier != r.Index || x.m.State().Barriers().LastRestriction() != r.Index {
		t.Errorf("a tightening is no restriction: %+v", r)
	}
	x.wantSpent("5 900 0.002") // striking an address does not free what it was paid
	x.reload()
	x.expect(withFee(ether(0, "5", shop), "0.002"), fsm.CodeBudget, "limit of 4")
	x.expect(dollars(2, "101", shop, fsm.NoAllowance), fsm.CodeBudget, "spent 900")

	id := x.asks(setRules(hotRules()))
	x.by(x.olga, fsm.CodeOK, x.verdict(x.olga, id, true))
	x.by(x.omar, fsm.CodeOK, x.verdict(x.omar, id, true))
	x.must(setRules(tight))
	if r, _ := x.apply(setRules(hotRules())); r.Code != fsm.CodeConflict {
		t.Errorf("an approval from before the latest change: %s", r.Code)
	}
	x.approved(setRules(hotRules()), x.olga, x.omar)
	x.wantSpent("5 900 0.002")

	x.wait(2 * time.Hour)
	x.approved(setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.Period = time.Hour })), x.olga, x.omar)
	if got := spentIn(x.m.State()); got != "0 0 0" {
		t.Errorf("under a shorter period: %s", got)
	}
	x.turnsDown(setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.Approvers.Count = 4 })), fsm.CodeConflict, "only 3 can approve")
	x.turnsDown(fsm.SetWalletRules{Name: "absent"}, fsm.CodeNotFound, "no key")
}

func TestNobodyAppointsAWalletsApprovers(t *testing.T) {
	x := newExchange(t, hotRules())
	x.asks(fsm.ChangeGroup{Name: "treasury", Add: []fsm.Member{x.app.member()}})
	x.turnsDown(fsm.ChangeGroup{Name: "treasury", Remove: []fsm.Who{"olga", "omar"}}, fsm.CodeConflict, "only 1 approvers would remain")

	// Funds are not locked in when approvers leave: the custodians stand in to name others.
	x.must(fsm.RevokeCertificates{Serial: "b1", Reason: "left"})
	x.must(fsm.RevokeCertificates{Serial: "b2", Reason: "left"})
	x.approved(setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.Approvers = fsm.Approvers{} })), custodian("ada"), custodian("bo"))
	x.signs(ether(0, "5", shop), ether(1, "5", shop))
	x.expect(ether(2, "5", shop), fsm.CodeNeedsApproval, "2 of @custodians")
}

func TestRescue(t *testing.T) {
	x := newExchange(t, withoutApproval())
	x.signs(ether(0, "5", shop))
	x.must(ofHot(fsm.ActionSuspend))
	x.expect(ether(1, "1", haven), fsm.CodeState, "suspended")
	x.must(ofHot(fsm.ActionCompromise))

	x.turnsDown(ether(1, "1", shop), fsm.CodeState, "compromised")
	x.expect(ether(1, "1", shop), fsm.CodeState, "only transfers to its rescue address")
	x.expect(dollars(1, "1", haven, fsm.SetsAllowance), fsm.CodeState, "only transfers")
	x.expect(changed(ether(1, "1", haven), func(c *fsm.SignTransfer) { c.Transfer.Kind = fsm.KindCall }), fsm.CodeState, "only transfers")

	everything := withFee(ether(1, "1000", haven), "0.5")
	if seen := x.approves(everything); !strings.Contains(seen, "1000 ETH to "+haven) || !strings.Contains(seen, "fee at most: 0.5 ETH") {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.expect(withFee(everything, "0.6"), fsm.CodeNeedsApproval, "")
	if _, events := x.try(everything); len(events) == 0 || events[0].Action != fsm.OpSignRescue {
		t.Fatalf("events: %+v", events)
	}
	x.signs(withFee(everything, "0.4"))

	airdrop := transaction(0, fsm.Payment{Token: address("airdrop"), To: haven, Amount: "7"})
	airdrop.Transfer.ChainID, airdrop.Consumes = 10, []string{"10/0"}
	if seen := x.approves(airdrop); !strings.Contains(seen, "7 of the smallest unit of the unlisted token") {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.signs(airdrop)

	x.approved(setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.Rescue = "" })), x.olga, x.omar)
	x.expect(ether(2, "1", haven), fsm.CodeState, "which its rules lack")
}

func TestDestroyingAWalletNeedsItsApprovers(t *testing.T) {
	x := newExchange(t, hotRules())
	withID := dollars(0, "5", shop, fsm.SetsAllowance)
	withID.Transfer.Withdrawal = "w1"
	x.signs(withID)
	x.must(ofHot(fsm.ActionDeactivate))
	if r, _ := x.apply(ofHot(fsm.ActionDestroy)); r.Code != fsm.CodeNeedsApproval || !strings.Contains(r.Message, "that it is empty") {
		t.Fatalf("%s: %s", r.Code, r.Message)
	}
	x.approved(setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.Period = 300 * aDay; r.Rescue = cold })), x.olga, x.omar)
	x.approved(ofHot(fsm.ActionDestroy), x.olga, x.omar)
	x.turnsDown(fsm.SignRescue(ether(1, "1", cold)), fsm.CodeState, "cancel the destruction")

	x.clock = x.m.State().KeyRecord("hot").PrimaryVersion().DestroyAt
	x.must(fsm.ExecuteDue{Due: x.m.State().Schedule().Due(x.clock, 1, nil)[0]})
	erased := []fsm.ErasedVersion{{Key: fsm.KeyID(uuid("hot")), Version: 1}}
	x.must(fsm.RecordErasure{Node: "n1", Erasure: fsm.ErasureState, Erased: erased})
	if s := x.m.State(); s.Wallets().Of("hot") != nil || len(s.Wallets().Allowances("hot")) != 0 {
		t.Error("a destroyed wallet has left its records")
	}
	x.reload()
	x.wait(400 * aDay)
	x.turnsDown(setRules(hotRules()), fsm.CodeState, "destroyed")
}

func TestANewEpochHoldsWallets(t *testing.T) {
	x := newExchange(t, confirmedRules())
	x.signs(confirmed(ether(0, "5", shop), "w1", x.clock))
	x.turnsDown(fsm.ReleaseWallet{Name: "hot"}, fsm.CodeConflict, "not held")
	x.turnsDown(fsm.ReleaseWallet{Name: "absent"}, fsm.CodeNotFound, "no key")
	lost := confirmed(ether(1, "5", shop), "w2", x.clock)

	x.wait(time.Hour)
	x.beginEpoch()
	x.expect(lost, fsm.CodeState, "is held")
	x.approved(fsm.ReleaseWallet{Name: "hot"}, x.olga, x.omar)
	x.wantSpent("5 0 0.001")
	x.expect(lost, fsm.CodeDenied, "before the wallet was released")
	x.signs(confirmed(ether(1, "5", shop), "w2", x.clock))
}

func TestARestoreKeepsTighterRules(t *testing.T) {
	looser := withLimit(func(l *fsm.Limit) { l.PerPeriod = "30" })
	for name, c := range map[string]struct {
		rules         fsm.WalletRules
		applied, held bool
	}{
		"tighter": {withLimit(func(l *fsm.Limit) { l.PerPeriod = "1" }), true, false},
		"looser":  {looser, false, false},
		"both":    {changed(looser, func(r *fsm.WalletRules) { r.Period = 2 * aDay }), false, true},
	} {
		x := newExchange(t, hotRules())
		taken, _ := x.m.TakeAgain(x.index+1, fsm.Entry{Command: setRules(c.rules), Actor: alice, Time: x.clock}, x.clock)
		s, want := x.m.Publish(), hotRules()
		if c.applied {
			want = c.rules
		}
		got := s.Wallets().Of("hot").Rules
		differs := got.WhyLooser(&want, fsm.Ethereum) + want.WhyLooser(&got, fsm.Ethereum)
		if taken.Applied != c.applied || s.Cluster().Hold.Holds(s.KeyRecord("hot")) != c.held || differs != "" {
			t.Errorf("%s: %+v", name, taken)
		}
	}
}

func TestABackupCoversTheWalletsBeforeIt(t *testing.T) {
	x := newExchange(t, hotRules())
	backup := fsm.RecordWalletBackup{Index: x.index}
	x.must(walletKey("later", fsm.Ethereum, hotRules()))
	if s := x.m.State(); !s.MayReport("n1", backup) || s.MayReport("n9", backup) {
		t.Error("only a node of the roster reports a backup")
	}
	x.must(backup)
	if _, events := x.apply(backup); len(events) != 0 {
		t.Errorf("a second report logs %+v", events)
	}
	if ws := x.m.State().Wallets(); !ws.Of("hot").BackedUp || ws.Of("later").BackedUp {
		t.Errorf("in a backup: %t and %t", ws.Of("hot").BackedUp, ws.Of("later").BackedUp)
	}
}
