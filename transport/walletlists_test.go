package transport_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestNoSignatureLeavesAfterADenial, even one that was committed before it and waits for its reader.
func TestNoSignatureLeavesAfterADenial(t *testing.T) {
	c := transporttest.Start(t, "n1")
	api, rules := c.Client(nil), walletRules(perPeriod("ETH", "any", "5"))
	deny := func(addresses ...string) {
		_, err := api.ChangeAddressList(t.Context(), &vaultpb.ChangeAddressListRequest{
			Name: "sanctions", Kind: "deny", Chain: "ethereum", Addresses: addresses,
		})
		must(t, err)
	}
	deny()
	rules.DenyLists = []string{"sanctions"}
	createWallet(t, api, false, rules)
	request := sending(0, shopAddress, 5, "")
	if got := holdsBackAt(t, c, 0, vaultpb.Wallets_SignTransaction_FullMethodName, request).takesMore(1 << 10); len(got) < 100 {
		t.Fatalf("a reply of %d bytes", len(got))
	}
	waiting := holdsBackAt(t, c, 0, vaultpb.Wallets_SignTransaction_FullMethodName, request)
	deny(shopAddress)
	if got := waiting.takesMore(1 << 10); len(got) != 0 {
		t.Errorf("%d bytes of a signature came after the denial was acknowledged", len(got))
	}
}

func TestOnlyForbiddenTransfersOfSignersStopAWallet(t *testing.T) {
	c, rules := transporttest.Start(t), walletRules(perPeriod("ETH", shopAddress, "5"))
	as := func(name string) *client.Client {
		certificate := c.Issue(fsm.RoleUser, name, time.Hour, 0)
		return c.Client(func(cfg *client.Config) { cfg.Certificate = certificate })
	}
	admin, app, outsider := c.Client(nil), as("app"), as("outsider")
	rules.StopAfterRefusals = 2
	createWallet(t, admin, false, rules)
	must(t, grantSigning(t, subject{admin: admin, key: "hot"}, "app", false))
	for nonce := range 3 {
		walletRefuses(t, outsider, sending(nonce, tokenAddress, nonce+1, ""), kind.Denied, "not permitted")
		walletRefuses(t, app, sending(nonce, shopAddress, nonce+6, ""), kind.Budget, "")
		walletRefuses(t, app, sending(nonce, "0x12", nonce, ""), kind.InvalidArgument, "")
		walletRefuses(t, app, sending(nonce, tokenAddress, 1, ""), kind.Denied, "no limit allows")
		_, err := app.CheckTransaction(t.Context(), sending(nonce, tokenAddress, nonce+2, ""))
		must(t, err)
	}
	walletSigns(t, app, sending(0, shopAddress, 1, ""))
	creation := &vaultpb.SignTransactionRequest{Name: "hot", Transaction: `{"chainId":1,"nonce":0,"gas":1,"gasPrice":1,"data":"0x00"}`}
	walletRefuses(t, app, creation, kind.Denied, "never signs")
	walletRefuses(t, app, sending(1, shopAddress, 1, ""), kind.KeyState, "is stopped")
}
