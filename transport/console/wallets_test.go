package console_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAWalletsPageHasItsLimitsAndPendingTransfers(t *testing.T) {
	c := transporttest.Start(t)
	admin, to := c.Client(nil), "0x"+strings.Repeat("1", 40)
	v := loggedIn(t, c, c.AdminCertificate).get("wallets").says("no wallet")
	w := must(admin.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{
		Name: "treasury/hot", Chain: "ethereum", Labels: []*vaultpb.Label{{Name: "users", Value: "app"}},
		Rules: &vaultpb.WalletRules{Period: durationpb.New(24 * time.Hour), Chains: []*vaultpb.ChainRules{{
			ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "0.02", PerPeriod: "1"},
			Limits: []*vaultpb.WalletLimit{{Asset: "ETH", To: []string{"any"}, PerPeriod: "20", ApprovalAfter: "5"}},
		}}},
	}))
	for nonce, want := range []kind.Kind{kind.Of(nil), kind.NeedsApproval} {
		tx := fmt.Sprintf(`{"chainId":1,"nonce":%d,"gas":21000,"gasPrice":1,"to":%q,"value":"3000000000000000000"}`, nonce, to)
		_, err := admin.SignTransaction(t.Context(), &vaultpb.SignTransactionRequest{Name: "treasury/hot", Transaction: tx})
		if kind.Of(err) != want {
			t.Fatal(err)
		}
	}
	v.get("wallets").says("treasury/hot", w.GetWallet().GetAddress(), "not in a backup")
	v.get("wallet?name=treasury/hot").says("24 hours", "17 of 20", "Pay 3 ETH on Ethereum to 0x1111…1111")
	v.get("requests").says("Pay 3 ETH on Ethereum to 0x1111…1111")
	rules := w.GetWallet().GetRules()
	rules.Period, rules.Rescue = durationpb.New(time.Hour), "0x"+strings.Repeat("6", 40)
	_, err := admin.SetWalletRules(t.Context(), &vaultpb.SetWalletRulesRequest{Name: "treasury/hot", Rules: rules})
	v.get("request?id="+kind.Metadata(err)[kind.MetaRequest]).says("period changes from 24 hours to 1 hour", "rescue changes from unset")
	v.get("key?name=treasury/hot").says("never rotates")

	other := loggedIn(t, c, c.Issue(fsm.RoleUser, "app", time.Hour, 0)).get("wallet?name=treasury/hot").says("17 of 20", "1 not shown here")
	if strings.Contains(other.body, "Pay 3") {
		t.Error("someone who may not read a request sees its transfer")
	}
}
