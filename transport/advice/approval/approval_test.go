package approval_test

import (
	"context"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/advice/approval"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const day = 24 * time.Hour

var (
	now               = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	shop, other, usdc = "0x" + strings.Repeat("6", 40), "0x" + strings.Repeat("1", 40), "0x" + strings.Repeat("2", 40)
	terms             = fsm.Terms{Assets: []fsm.Asset{{Symbol: "ETH", Decimals: 18}, {Symbol: "USDC", Contract: usdc, Decimals: 6}}}
	million           = fsm.Payment{Token: usdc, To: shop, Amount: "1000000000000"}
)

func read(t *testing.T, c fsm.Command) approval.Brief {
	t.Helper()
	return reported(t, c, nil)
}

func encoded(t *testing.T, c fsm.Command) []byte {
	t.Helper()
	command, err := fsm.EncodeCommand(c)
	if err != nil {
		t.Fatal(err)
	}
	return command
}

// reported reads a request with what a node says about it.
func reported(t *testing.T, c fsm.Command, says *vaultpb.ChangeRequest) approval.Brief {
	t.Helper()
	command := encoded(t, c)
	signed := warrant.Request{Requester: "spiffe://c/user/app", Expires: now.UnixMilli(), Command: command}
	b, err := approval.Read(&vaultpb.ChangeRequest{
		Id: signed.ID(), State: "waiting", Requester: signed.Requester, ExpiresAt: timestamppb.New(now), Command: command,
		CurrentCommand: says.GetCurrentCommand(), Why: says.GetWhy(),
		DestroysVersions: says.GetDestroysVersions(), DestroysAfter: says.GetDestroysAfter(),
		Words: []string{"name: harmless"}, Action: "key.get", Quorums: []*vaultpb.Quorum{{Needs: "2 of @officers"}},
	}, now)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func paying(kind fsm.TransferKind, payments ...fsm.Payment) fsm.SignTransfer {
	return fsm.SignTransfer{Name: "hot", Terms: terms, Transfer: fsm.Transfer{Kind: kind, ChainID: 1, Payments: payments}}
}

func lines(facts []approval.Fact) (text string) {
	for _, f := range facts {
		text += map[bool]string{true: "! "}[f.Warns] + f.Name + ": " + f.Value + "\n"
	}
	return text
}

func has(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if want, not := strings.CutPrefix(want, "not "); strings.Contains(text, want) == not {
			t.Errorf("%q is there: %t\n%s", want, not, text)
		}
	}
}

func TestHeadlines(t *testing.T) {
	ether := fsm.Payment{To: other, Amount: "7000000000000000001"}
	all := fsm.UnitsOf(new(big.Int).Sub(new(big.Int).Lsh(big.NewInt(1), 256), big.NewInt(1)))
	call, safe := paying(fsm.KindCall, ether), paying(fsm.KindSafe)
	call.Transfer.Contract, call.Transfer.Method, call.Transfer.ChainID = other, "deposit()", 77
	safe.Transfer.Contract, safe.Transfer.Inner = other, []fsm.Payment{million}
	drawn, counted := paying(fsm.KindTransfer, million), paying(fsm.KindTransfer, million)
	counted.Transfer.From, counted.Transfer.BySafe = other, true
	drawn.Transfer.Details = []string{fsm.TakenFrom + other}
	coins := fsm.SignTransfer{
		Name: "cold", Terms: fsm.Terms{Network: "mainnet", Assets: []fsm.Asset{{Symbol: "BTC", Decimals: 8}}},
		Transfer: fsm.Transfer{Kind: fsm.KindTransfer, Payments: []fsm.Payment{{To: "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", Amount: "5"}}},
	}
	lending := func(kind fsm.TransferKind) fsm.SignTransfer {
		return fsm.SignTransfer{
			Name: "hot", Terms: fsm.Terms{Family: fsm.Tron, Assets: []fsm.Asset{{Symbol: "TRX", Decimals: 6}}},
			Transfer: fsm.Transfer{Kind: kind, Delegation: fsm.Delegation{To: "TSeJkUh4Qv67VNFwY8LaAxERygNdy6NQZK", Staked: "9000500000"}},
		}
	}
	rule := fsm.Rule{Who: "bob", Actions: []string{"key.sign", "auditor"}, Scope: "pay"}
	for _, c := range []struct {
		command fsm.Command
		want    string
	}{
		{paying(fsm.KindTransfer, million), "Pay 1,000,000 USDC on Ethereum to 0x6666…6666"},
		{paying(fsm.KindTransfer, million, ether, million), "Pay 2,000,000 USDC and 7.000000000000000001 ETH on Ethereum to 2 addresses"},
		{paying(fsm.KindTransfer, fsm.Payment{Token: usdc, To: shop, Amount: all, Allowance: fsm.AddsAllowance}),
			"Let 0x6666…6666 take any amount of USDC on Ethereum"},
		{paying(fsm.KindTransfer, fsm.Payment{Token: other, To: shop, Amount: "5000", Own: true}),
			"Pay 5,000 units of the unlisted token 0x1111…1111 on Ethereum to its own address 0x6666…6666"},
		{fsm.SignRescue(paying(fsm.KindTransfer, million)), "Rescue funds: pay 1,000,000 USDC on Ethereum to 0x6666…6666"},
		{paying(fsm.KindCancellation), "Cancel a transaction on Ethereum"},
		{call, "Call deposit() at contract 0x1111…1111 on chain 77, and pay 7.000000000000000001 ETH to 0x1111…1111"},
		{counted, "Pay 1,000,000 USDC from Safe 0x1111…1111 on Ethereum to 0x6666…6666"},
		{safe, "Sign a transaction of Safe 0x1111…1111 on Ethereum: pay 1,000,000 USDC to 0x6666…6666"},
		{paying(fsm.KindBatch, million, ether), "Pay 1,000,000 USDC and 7.000000000000000001 ETH on Ethereum to 2 addresses"},
		{drawn, "Pay 1,000,000 USDC on Ethereum to 0x6666…6666, from the tokens of 0x1111…1111"},
		{fsm.ChangeAddressList{Name: "shops", Addresses: []string{shop}}, "Add 0x6666…6666 to allow list shops"},
		{fsm.ChangeAddressList{Name: "bad", Kind: fsm.ListKind{Deny: true}, Remove: true, Count: 4000},
			"Remove 4,000 addresses from deny list bad"},
		{lending(fsm.KindDelegation), "Lend the energy of 9,000.5 TRX on Tron to its own address TSeJkU…NQZK"},
		{lending(fsm.KindUndelegation), "Take back the energy of 9,000.5 TRX on Tron from its own address TSeJkU…NQZK"},
		{coins, "Pay 0.00000005 BTC on Bitcoin to bc1qw5…f3t4"},
		{fsm.SignTransfer{Name: "hot", Transfer: fsm.Transfer{Kind: fsm.KindMessage, Data: []byte("Log\nin")}}, `Sign the message "Log\nin"`},
		{fsm.SetRescue{Name: "hot", Plan: &fsm.RescuePlan{By: "bob", To: shop, For: day}},
			"Let bob move the funds of wallet hot to 0x6666…6666, for 24 hours"},
		{fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy, After: 30 * day}, "Destroy all versions of key k after 30 days"},
		{fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy, Unneeded: true},
			"Destroy all versions of key k, on the requester's word that no data needs it"},
		{fsm.ChangeKey{Name: "k", Action: fsm.ActionResume, Version: 2}, "Resume version 2 of key k"},
		{fsm.UpdateKey{Name: "k", Purpose: new("x"), SetLabels: []fsm.Label{{Name: "env", Value: "a"}, {Name: "users", Value: "eve"}}},
			"Change the users, the label env and the purpose of key k"},
		{fsm.UseKey{Name: "k", Operation: fsm.OpSign, Version: 1}, "Use version 1 of key k once, to sign"},
		{fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}}, "Allow bob “sign” and the role auditor on pay"},
		{fsm.ChangeGroup{Name: "g", Add: []fsm.Member{{Who: "a"}}, Remove: []fsm.Who{"b"}}, "Add a to @g, and remove b from @g"},
		{fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy"}}, "Stop requiring approval for “destroy”"},
		{fsm.DeleteTemplate{Key: "ca", Name: "web"}, "Delete a template: ca"},
		{fsm.StartRoster{}, "Propose the next roster"},
	} {
		if got := read(t, c.command).Headline; got != c.want {
			t.Errorf("%T\n got: %s\nwant: %s", c.command, got, c.want)
		}
	}
}

func TestABatchLeadsWithItsLargestPayment(t *testing.T) {
	small := fsm.Payment{Token: usdc, To: other, Amount: "100000000"}
	has(t, lines(read(t, paying(fsm.KindBatch, small, small, small, small, million)).Lead[:1]), "1,000,000 USDC to "+shop)
}

func TestEveryPaymentOfABatchIsShown(t *testing.T) {
	const batch = 200
	c := paying(fsm.KindTransfer)
	for i := range batch {
		c.Transfer.Payments = append(c.Transfer.Payments, fsm.Payment{Token: usdc, To: fmt.Sprintf("0x%040d", i), Amount: "1000000000"})
	}
	c.Transfer.Details, c.Transfer.Withdrawal = []string{"something new"}, "10s"
	b := read(t, c)
	text := lines(b.Terms)
	has(t, b.Headline+text, "Pay 200,000 USDC on Ethereum to 200 addresses", "detail: something new", "withdrawal id: 10s",
		"USDC contract: "+usdc)
	if n := strings.Count(text, "pays: 1,000 USDC to 0x"); n != batch-len(b.Lead) || len(b.Lead) != 3 {
		t.Errorf("%d payments, and %d in the lead", n, len(b.Lead))
	}
}

func TestAWalletsRulesAreInWords(t *testing.T) {
	limit := fsm.Limit{Asset: "USDC", To: []string{"any"}, PerPeriod: "5000000"}
	b := read(t, fsm.SetWalletRules{Name: "hot", Rules: fsm.WalletRules{Period: day, Chains: []fsm.ChainRules{{Limits: []fsm.Limit{limit}}}}})
	has(t, lines(b.Terms), "\nperiod: 24 hours", "limit: USDC to any: per transaction unlimited; per period 5,000,000\n")
}

func TestADestructionHasItsVersionsAndDate(t *testing.T) {
	c := fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy, Reason: "24h0m0s"}
	says := &vaultpb.ChangeRequest{DestroysVersions: []uint32{1, 3}, DestroysAfter: durationpb.New(7 * day)}
	b := reported(t, c, says)
	has(t, lines(b.Reported)+b.Says(), "a rule requires 2 of @officers", "destroys: versions 1 and 3",
		"2027-01-08 12:00 UTC at the earliest", "“24h0m0s”")
	has(t, lines(read(t, c).Reported), "the shortest wait that the key's class allows")
	c.After = day // the signed wait counts, whatever the node says
	has(t, lines(reported(t, c, says).Reported), "2027-01-02 12:00 UTC")
}

func TestANodeCannotHideASignedValue(t *testing.T) {
	users := []fsm.Label{{Name: "users", Value: "eve"}}
	c := fsm.UpdateKey{Name: "k", RotateEvery: new(3 * day), SetLabels: users, RemoveLabels: []string{"a"}}
	was := fsm.UpdateKey{
		Name: "k", RotateEvery: new(time.Duration(0)), SetLabels: []fsm.Label{{Name: "users", Value: "bob"}, {Name: "a", Value: "1"}},
	}
	b := reported(t, c, &vaultpb.ChangeRequest{CurrentCommand: encoded(t, was)})
	has(t, fmt.Sprint(b.Changes), `{label users "bob" "eve"}`, `{label a "1" removed}`, "{rotation period none 3 days}")
	b = reported(t, c, &vaultpb.ChangeRequest{CurrentCommand: encoded(t, c)})
	has(t, b.Headline+lines(b.Terms), "Change the users", `label users: "eve"`, "3 days", "not harmless")
}

// node has a wallet, and its history with the oldest first.
type node struct {
	history          []*vaultpb.SignedTransaction
	archived, denies bool
	remaining        string
}

func (n node) Explain(context.Context, *vaultpb.ExplainRequest, ...grpc.CallOption) (*vaultpb.ExplainReply, error) {
	return &vaultpb.ExplainReply{Allowed: !n.denies}, nil
}

func (n node) GetWallet(context.Context, *vaultpb.GetWalletRequest, ...grpc.CallOption) (*vaultpb.WalletReply, error) {
	rules := &vaultpb.WalletRules{
		Period: durationpb.New(day), Chains: []*vaultpb.ChainRules{{ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "0.02"}}},
	}
	return &vaultpb.WalletReply{Wallet: &vaultpb.Wallet{Rules: rules, Limits: []*vaultpb.LimitUse{
		{ChainId: 1, Asset: "USDC", To: []string{other}, Remaining: "1", PerPeriod: "1"},
		{ChainId: 1, Asset: "USDC", To: []string{"any"}, Remaining: n.remaining, PerPeriod: "2000000", Spent: "1500"},
	}}}, nil
}

func (n node) GetWalletAddress(context.Context, *vaultpb.GetWalletAddressRequest, ...grpc.CallOption) (*vaultpb.WalletAddressReply, error) {
	return &vaultpb.WalletAddressReply{}, nil
}

func (n node) WalletHistory(_ context.Context, q *vaultpb.WalletHistoryRequest, _ ...grpc.CallOption) (*vaultpb.WalletHistoryReply, error) {
	from, _ := strconv.Atoi(q.GetPageToken())
	end := min(from+int(q.GetPageSize()), len(n.history))
	history := slices.Clone(n.history)
	if q.GetNewestFirst() {
		slices.Reverse(history)
	}
	page := &vaultpb.WalletHistoryReply{Items: history[from:end]}
	if end < len(n.history) {
		page.NextPageToken = strconv.Itoa(end)
	}
	if n.archived {
		page.Archived = &vaultpb.LogFloor{Leaf: 9}
	}
	return page, nil
}

func TestEarlierPaymentsAndTheLimit(t *testing.T) {
	signed := func(minute int, chain uint64, p *vaultpb.WalletPayment) []*vaultpb.SignedTransaction {
		at := timestamppb.New(now.Add(time.Duration(minute) * time.Minute))
		return []*vaultpb.SignedTransaction{{Time: at, ChainId: chain, Payments: []*vaultpb.WalletPayment{p}}}
	}
	to := func(address string) *vaultpb.WalletPayment {
		return &vaultpb.WalletPayment{To: address, Amount: "2500", Asset: "USDC"}
	}
	var long []*vaultpb.SignedTransaction
	for i := range 2000 {
		long = append(long, signed(i, 1, to(other))...)
	}
	const never = "! paid before: no (searched the wallet's whole history of 1 transaction)"
	for _, c := range []struct {
		node node
		want string
	}{
		{node{}, "! paid before: no (the wallet has signed nothing yet)"},
		{node{history: signed(0, 1, to(shop))}, "paid before: yes, the wallet signed 2,500 USDC to it on 2027-01-01 12:00 UTC"},
		{node{history: signed(0, 10, to(shop))}, never},
		{node{history: signed(0, 1, &vaultpb.WalletPayment{To: shop, Amount: "1000000", Asset: "USDC"})}, "! signed before: the wallet"},
		{node{history: signed(0, 1, &vaultpb.WalletPayment{To: shop, Amount: "0"})}, never},
		{node{history: signed(0, 1, &vaultpb.WalletPayment{To: shop, Amount: "1", Allowance: true})}, never},
		{node{history: signed(0, 1, to(shop[:20]+"7"+shop[21:]))}, "! lookalike: " + shop},
		{node{history: signed(0, 1, to(other)), archived: true}, "not found (searched only 1 transaction, from 2027-01-01 12:00 UTC"},
		{node{history: append(signed(-1, 1, to(shop)), long...)}, "only 2,000 transactions, from 2027-01-01 12:00 UTC to 2027-01-02 21:19"},
		{node{denies: true}, "paid before: not known: you may not read this wallet"},
		{node{remaining: "1500000.5"}, "limit: 1,500,000.5 of 2,000,000 USDC per 24 hours remains, and 500,000.5 after this request"},
		{node{remaining: "999999"}, "! limit: 999,999 of 2,000,000 USDC per 24 hours remains, which is less than this request"},
		{node{}, "limit: none on the total; 1,500 USDC spent"},
	} {
		b := read(t, paying(fsm.KindTransfer, million))
		approval.NewWallets(c.node).Report(t.Context(), &b)
		if got := lines(b.Reported); !strings.Contains(got, c.want) {
			t.Errorf("want %s, got:\n%s", c.want, got)
		}
	}
}

func reportedBy(t *testing.T, n node, c fsm.Command) string {
	t.Helper()
	b := read(t, c)
	approval.NewWallets(n).Report(t.Context(), &b)
	return b.Headline + "\n" + lines(b.Reported)
}

func TestAFeeThatNoRuleBoundsIsInTheHeadline(t *testing.T) {
	const allowed, ruinous = "20000000000000000", "19926000000000000000"
	costing := func(fee fsm.Units, chain uint64, c fsm.SignTransfer) fsm.SignTransfer {
		c.Terms.FeeCeiling, c.Transfer.ChainID = fee, chain
		return c
	}
	revocation := paying(fsm.KindTransfer, fsm.Payment{Token: usdc, To: shop, Allowance: fsm.SetsAllowance})
	for name, command := range map[string]func(fsm.Units, uint64) fsm.Command{
		"rescue": func(fee fsm.Units, chain uint64) fsm.Command {
			return fsm.SignRescue(costing(fee, chain, paying(fsm.KindTransfer, million)))
		},
		"cancellation": func(fee fsm.Units, chain uint64) fsm.Command {
			return costing(fee, chain, paying(fsm.KindCancellation))
		},
		"revocation": func(fee fsm.Units, chain uint64) fsm.Command { return costing(fee, chain, revocation) },
	} {
		t.Run(name, func(t *testing.T) {
			has(t, reportedBy(t, node{}, command(ruinous, 1)), ", for a fee of up to 19.926 ETH\n",
				"! fee: up to 19.926 ETH, which is more than the 0.02 ETH that the rules allow")
			has(t, reportedBy(t, node{}, command(allowed, 1)), ", for a fee of up to 0.02 ETH\n", "not ! fee")
			has(t, reportedBy(t, node{}, command(allowed, 10)), "! fee: up to 0.02 ETH, and the rules allow no fee on this chain")
			has(t, reportedBy(t, node{denies: true}, command(allowed, 1)), "! fee: up to 0.02 ETH, and whether the rules allow that is not known")
		})
	}
	has(t, reportedBy(t, node{}, costing(allowed, 1, paying(fsm.KindTransfer, million))), "not fee")
}

func TestATrifleDoesNotMakeAnAddressTrusted(t *testing.T) {
	signed := func(to string, approved bool) *vaultpb.SignedTransaction {
		return &vaultpb.SignedTransaction{
			Time: timestamppb.New(now), ChainId: 1, Approved: approved, Payments: []*vaultpb.WalletPayment{{To: to, Amount: "1", Asset: "USDC"}},
		}
	}
	const warned, unapproved = " begins and ends like another address that was paid before, ", "only without approvers"
	lower, higher := shop[:20]+"5"+shop[21:], shop[:20]+"7"+shop[21:]
	poisoned := node{history: []*vaultpb.SignedTransaction{
		signed(shop, true), signed(shop, false), signed(lower, false), signed(higher, false),
	}}
	for _, alike := range []string{lower, higher} {
		theft := paying(fsm.KindTransfer, fsm.Payment{Token: usdc, To: alike, Amount: million.Amount})
		has(t, reportedBy(t, poisoned, theft), "! lookalike: "+alike+warned+shop, ", "+unapproved, "not "+alike+warned+alike)
	}
	has(t, reportedBy(t, poisoned, paying(fsm.KindTransfer, million)), "not "+unapproved)

	plain := node{history: []*vaultpb.SignedTransaction{signed(shop, true), signed(other, false)}}
	batch := paying(fsm.KindBatch, million, fsm.Payment{Token: usdc, To: other, Amount: "5"})
	has(t, reportedBy(t, plain, batch), "yes, all 2 addresses; paid "+unapproved+": "+other, "not lookalike")
}

func TestTheExamplesOfEIP55(t *testing.T) {
	for _, want := range []string{
		"0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359",
		"0xdbF03B407c01E7cD3CBea99509d93f8DDDC8C6FB", "0xD1220A0cf47c7B9Be7A2E6BA89F429762e7b9aDb",
	} {
		b := read(t, paying(fsm.KindTransfer, fsm.Payment{To: strings.ToLower(want), Amount: "1"}))
		has(t, b.Headline+lines(b.Lead), want, want[:6]+"…"+want[38:])
	}
}

func TestOnlyAddressesHaveGroups(t *testing.T) {
	const to = "HAgk14JpMQLgt6rVgv7cBQFJWFto5Dqxi472uT3DKpqk"
	all := read(t, paying(fsm.KindTransfer, fsm.Payment{To: to, Withdrawal: shop})).Lead[0].Pieces()
	if len(all) != 3 || all[0].Text != "0 ETH to " || len(all[1].Groups) != 11 || all[2].Text != ", for withdrawal "+shop {
		t.Errorf("%q", all)
	}
}

func FuzzUsersTextIsNotRewritten(f *testing.F) {
	for _, text := range []string{
		"24h0m0s", "key.sign", "1000000", "2027-01-01T12:00:00Z", "0x5aaeb6053f3e94c9b9a09f33669435e7ef1beaed", "never",
		"lost in transport: above 5000", "a 0x5aaeb6053f3e94c9b9a09f33669435e7ef1beaed per_period=1000", "x.rules.chains.limits",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if text == "" || len(text) > 1000 || strconv.Quote(text) != `"`+text+`"` {
			t.Skip("a quotation would escape it")
		}
		typed, quoted := paying(fsm.KindTypedData), strconv.Quote(text)
		typed.Transfer.Details = []string{"note = " + quoted}
		limits := []fsm.ChainRules{{Limits: []fsm.Limit{{AllowLists: []string{text}}}}}
		for want, c := range map[string]fsm.Command{
			"class: " + text:                fsm.SetKeyClass{Name: "k", Class: text},
			"label " + text + ": " + quoted: fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: text, Value: text}}},
			"life=" + quoted:                fsm.UseKey{Operation: fsm.OpSign, Context: []fsm.Label{{Name: "life", Value: text}}},
			"withdrawal " + text:            paying(fsm.KindTransfer, fsm.Payment{To: shop, Withdrawal: text}),
			"note = " + quoted:              typed,
			"allow lists " + text:           fsm.SetWalletRules{Rules: fsm.WalletRules{Chains: limits}},
			"messages adds " + quoted:       fsm.SetWalletRules{Rules: fsm.WalletRules{Messages: []string{text}}},
		} {
			why := "the key would leave a lockdown (--label a=" + quoted + ")"
			if _, updates := c.(fsm.UpdateKey); !updates {
				why = "a rule"
			}
			b := reported(t, c, &vaultpb.ChangeRequest{Why: why, CurrentCommand: encoded(t, fsm.SetWalletRules{})})
			has(t, lines(b.Lead)+lines(b.Terms)+lines(b.Reported), want+"\n", why+"\n")
		}
	})
}

func TestUsersTextCannotPassForAChange(t *testing.T) {
	was := fsm.UpdateKey{Name: "k", Description: new(""), Purpose: new("a"), RotateEvery: new(day)}
	c := fsm.UpdateKey{Name: "k", Description: new("none"), Purpose: new("b -> a"), RotateEvery: new(3 * day)}
	b := reported(t, c, &vaultpb.ChangeRequest{CurrentCommand: encoded(t, was)})
	has(t, fmt.Sprint(b.Changes), `{description none "none"}`, `{purpose a "b -> a"}`, "{rotation period 24 hours 3 days}")
}

func TestChangesOfRulesComeFromTheSignedBytes(t *testing.T) {
	alike := shop[:20] + "7" + shop[21:]
	c := fsm.SetWalletRules{Rules: fsm.WalletRules{Rescue: alike, Descriptor: "d"}}
	says := &vaultpb.ChangeRequest{Why: "the period is shorter"}
	says.CurrentCommand = encoded(t, fsm.SetWalletRules{Rules: fsm.WalletRules{Rescue: shop}})
	has(t, lines(reported(t, c, says).Reported), "! change: the wallet gets its descriptor",
		"! change: rescue gets another address, which begins and ends like the old one\nold: "+shop+"\n! new: "+alike)
}

func TestARescuePromisesOnlyWhatItCanMove(t *testing.T) {
	b := read(t, fsm.SetRescue{Name: "hot", Plan: &fsm.RescuePlan{To: shop}})
	has(t, lines(b.Lead), "any amount of each asset that a rescue can move to "+shop)
}

func TestAReleaseAfterARestoreWarnsOfForgottenWithdrawals(t *testing.T) {
	release := fsm.ReleaseWallet{Name: "hot"}
	held := reported(t, release, &vaultpb.ChangeRequest{Why: fsm.WhyWalletHeld})
	has(t, lines(held.Reported), "! withdrawals: the ids that were signed last may be forgotten", "no refusal frees a withdrawal",
		"current database", "must mark")
	stopped := reported(t, release, &vaultpb.ChangeRequest{Why: "wallet hot is stopped after too many refusals"})
	if len(stopped.Reported) != 1 {
		t.Errorf("the release of a stopped wallet says: %s", lines(stopped.Reported))
	}
}

func TestACauseHasItsAmountAndPeriod(t *testing.T) {
	says := &vaultpb.ChangeRequest{Why: "the total to any address would be above 5000 10s in 24h0m0s"}
	has(t, lines(reported(t, paying(fsm.KindTransfer), says).Reported), "above 5,000 10s in 24 hours")
}
