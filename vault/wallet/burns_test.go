package wallet_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
)

var zeroAddresses = []struct {
	family  fsm.Family
	address string
}{
	{fsm.Ethereum, "0x0000000000000000000000000000000000000000"},
	{fsm.Bitcoin, "1111111111111111111114oLvT2"},
	{fsm.Bitcoin, "bc1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq9e75rs"},
	{fsm.Tron, "T9yD14Nj9j7xAB4dbGeiX9h8unkKHxuWwb"},
	{fsm.Solana, "11111111111111111111111111111111"},
}

func wantError(t *testing.T, err error, says string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), says) {
		t.Fatalf("got %v, want %q", err, says)
	}
}

func TestNoWalletBurnsMoneyUnlessALimitNamesTheRecipient(t *testing.T) {
	for _, zero := range zeroAddresses {
		t.Run(zero.address, func(t *testing.T) {
			c := vaulttest.Start(t)
			h := newHotWallet(t, c, zero.family, func(r *fsm.WalletRules) {
				named := r.Chains[0].Limits[0]
				anyone := named
				named.To, anyone.To = []string{zero.address}, []string{fsm.ToAny}
				r.StopAfterRefusals, r.Chains[0].Limits = 1, []fsm.Limit{anyone, named}
			})
			n, customer := c.Node("n1"), h.Recipient
			h.Recipient = zero.address
			first := h.request(rebuilt(draft{coins: 1}, 0), "w-1")
			signed, err := n.Wallets.Sign(t.Context(), c.Admin, first)
			noError(t, err)

			rules := n.Replica.State().Wallets().Of("hot").Rules
			rules.Chains = slices.Clone(rules.Chains)
			rules.Chains[0].Limits = rules.Chains[0].Limits[:1]
			_, err = n.Wallets.SetRules(t.Context(), c.Admin, vaulttest.Request(), fsm.SetWalletRules{Name: "hot", Rules: rules})
			noError(t, err)

			for _, coins := range []int64{1, 3} { // the second is also more than the limit has left
				_, err = n.Wallets.Sign(t.Context(), c.Admin, h.request(rebuilt(draft{coins: coins}, 1), "w-2"))
				if wantError(t, err, zero.address+" is the zero address"); classOf(err) != fsm.RefusedNever {
					t.Errorf("the caller is told %q", classOf(err))
				}
			}
			if again, err := n.Wallets.Sign(t.Context(), c.Admin, first); err != nil || again.ID != signed.ID {
				t.Errorf("the repeat of %s: %s, %v", signed.ID, again.ID, err)
			}
			h.Recipient = customer
			_, err = n.Wallets.Sign(t.Context(), c.Admin, h.request(rebuilt(draft{coins: 1}, 1), "w-2"))
			noError(t, err)
		})
	}
}

func TestNoSampleOfTheManualBecomesARescueAddress(t *testing.T) {
	var addresses []string
	for _, page := range []string{"guides/wallets.md", "guides/wallet-clients.md", "reference/wallet-rules.md"} {
		text, err := os.ReadFile("../../docs/" + page)
		noError(t, err)
		for _, match := range regexp.MustCompile(`(?m)^rescue: "?(\w+)`).FindAllSubmatch(text, -1) {
			addresses = append(addresses, string(match[1]))
		}
	}
	for _, zero := range zeroAddresses {
		addresses = append(addresses, zero.address)
	}
	c, refused := vaulttest.Start(t), 0
	for _, family := range fsm.Families(fsm.FeatureLevel) {
		chain, plan, err := wallet.Spec{Chain: family}.Plan()
		noError(t, err)
		for _, address := range addresses {
			if _, err := chain.ParseAddress(plan.Network, address); err != nil {
				continue
			}
			spec := wallet.Spec{Chain: family, Rules: fsm.WalletRules{Period: fsm.MaxWalletPeriod, Rescue: address}}
			_, err := c.Node("n1").Keys.CreateWallet(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: "hot"}, spec, vault.Wrapped{})
			wantError(t, err, "the rescue address "+address+" is ")
			refused++
		}
	}
	if refused != len(addresses) || refused == len(zeroAddresses) {
		t.Errorf("%d of %q were refused", refused, addresses)
	}
}

func TestAWalletThatHasALosingRescueAddress(t *testing.T) {
	const sample, own = "0x9999999999999999999999999999999999999999", "0x7e5f4552091a69125d5dfcb7b8c2659029395bdf"
	s := newSimulation(t, fsm.Ethereum)
	c, n := s.cluster, s.cluster.Node("n1")
	set := fsm.SetWalletRules{Name: "hot", Rules: n.Replica.State().Wallets().Of("hot").Rules}
	setRules := func() error {
		_, err := n.Wallets.SetRules(t.Context(), c.Admin, vaulttest.Request(), set)
		return err
	}
	approved := func(send func() error) {
		t.Helper()
		waits, is := errors.AsType[*control.Refused](send())
		if !is || waits.Request == "" {
			t.Fatalf("no request was opened: %v", waits)
		}
		r := n.Replica.State().Approvals().Request(waits.Request)
		signature, err := warrant.Sign(s.approverKey, warrant.VerdictMessage(r.Hash(), true))
		noError(t, err)
		_, err = n.Control.Order(t.Context(), s.approver, vaulttest.Request(), fsm.DecideRequest{ID: r.ID(), Approve: true, Signature: signature})
		noError(t, err)
		noError(t, send())
	}
	wantAlert := func(want bool) {
		t.Helper()
		if what := alert.Describe("wallet-rescue-unsafe", alert.Facts{State: n.Replica.State()}); strings.Contains(what, "hot") != want {
			t.Fatalf("the alert says %q", what)
		}
	}

	set.Rules.Rescue = sample
	wantError(t, setRules(), "is a sample from the manual")
	wantAlert(false)
	approved(func() error { // as a node of an earlier release does
		_, err := n.Control.Order(t.Context(), c.Admin, vaulttest.Request(), set)
		return err
	})
	wantAlert(true)
	set.Rules.StopAfterRefusals = 1
	noError(t, setRules())

	c.Propose(fsm.ChangeKey{Name: "hot", Action: fsm.ActionCompromise, Reason: "stolen"})
	s.Recipient = sample
	_, err := n.Wallets.Sign(t.Context(), c.Admin, s.request(draft{coins: 1}, ""))
	wantError(t, err, "is a sample from the manual")
	plan := &fsm.RescuePlan{By: fsm.WhoOf(c.Admin.ID), For: fsm.MaxRescue, Budgets: []fsm.RescueBudget{{Amount: "1"}}}
	_, err = n.Wallets.SetRescue(t.Context(), c.Admin, vaulttest.Request(), fsm.SetRescue{Name: "hot", Plan: plan})
	wantError(t, err, "is a sample from the manual")

	set.Rules.Rescue, s.Recipient = own, own
	approved(setRules)
	wantAlert(false)
	approved(func() error {
		_, err := n.Wallets.Sign(t.Context(), c.Admin, s.request(draft{coins: 1}, ""))
		return err
	})
}

func TestATronTransactionThatContradictsItselfIsNotSigned(t *testing.T) {
	c := vaulttest.Start(t)
	h := newHotWallet(t, c, fsm.Tron, func(r *fsm.WalletRules) { r.StopAfterRefusals = 1 })
	plain := h.request(rebuilt(draft{coins: 1}, 0), "")
	edited := plain
	edited.Transaction = fmt.Appendf(nil, `{"raw_data": {"contract": []}, "raw_data_hex": %q}`, plain.Transaction)
	_, err := c.Node("n1").Wallets.Sign(t.Context(), c.Admin, edited)
	if wantError(t, err, "raw_data and raw_data_hex disagree"); classOf(err) != fsm.RefusedNever {
		t.Errorf("the caller is told %q", classOf(err))
	}
	for _, r := range []wallet.Request{plain, edited} { // once it is signed, the edited form is a repeat
		_, err = c.Node("n1").Wallets.Sign(t.Context(), c.Admin, r)
		noError(t, err)
	}
}
