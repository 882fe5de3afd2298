package transport_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestEveryProtocolClassifiesAWalletsRefusal(t *testing.T) {
	c := transporttest.Start(t)
	api, web := c.Client(nil), restOf(t, c, c.AdminCertificate)
	createWallet(t, api, false, walletRules(perPeriod("ETH", "any", "5")))
	withdrawal := func(nonce, ether int, id string) *vaultpb.SignTransactionRequest {
		r := sending(nonce, shopAddress, ether, "")
		r.Confirmation = &vaultpb.Confirmation{WithdrawalId: id}
		return r
	}
	first := walletSigns(t, api, withdrawal(0, 3, "w1")).GetId()
	for r, want := range map[*vaultpb.SignTransactionRequest]client.WalletRefusal{
		withdrawal(1, 3, "w1"): {Class: kind.RefusalSignedAlready, SignedWithdrawal: "w1", SignedTransaction: first},
		withdrawal(1, 3, "w2"): {Class: kind.RefusalLater},
		withdrawal(1, 6, "w3"): {Class: kind.RefusalNever},
	} {
		if _, err := api.SignTransaction(t.Context(), r); client.WalletRefusalOf(err) != want {
			t.Errorf("gRPC: %+v, want %+v", client.WalletRefusalOf(err), want)
		}
		checked, err := api.CheckTransaction(t.Context(), r)
		if must(t, err); checked.GetRefusal() != want.Class || checked.GetSignedTransaction() != want.SignedTransaction {
			t.Errorf("the check: %v, want %+v", checked, want)
		}
		id := fmt.Sprintf(`"confirmation":{"withdrawal_id":%q}`, r.GetConfirmation().GetWithdrawalId())
		_, _, answer := web.call("POST", "/api/v1/wallets/hot:sign", fmt.Sprintf(`{"transaction":%q,%s}`, r.GetTransaction(), id))
		if answer["refusal"] != want.Class {
			t.Errorf("REST: %v, want %s", answer, want.Class)
		}
		const call = `{"jsonrpc":"2.0","id":1,"method":"eth_signTransaction","params":[%s,{%s}]}`
		_, _, answer = web.call("POST", "/rpc/ethereum/hot", fmt.Sprintf(call, r.GetTransaction(), id))
		if !strings.Contains(fmt.Sprint(answer["error"]), "refusal:"+want.Class) {
			t.Errorf("JSON-RPC: %v, want %s", answer, want.Class)
		}
	}
}
