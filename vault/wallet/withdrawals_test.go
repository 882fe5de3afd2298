package wallet_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
)

func TestAConfirmedTransferFromNamesTheOwner(t *testing.T) {
	token, owner, recipient := "0x"+strings.Repeat("4", 40), strings.Repeat("3", 40), strings.Repeat("2", 40)
	ownerLine := "owner 0x" + owner + "\n"
	ledger := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	public, err := x509.MarshalPKIXPublicKey(ledger.Public())
	noError(t, err)

	c := vaulttest.Start(t, "n1")
	n := c.Node("n1")
	spec := wallet.Spec{Chain: "ethereum", Rules: fsm.WalletRules{Period: time.Hour, Chains: []fsm.ChainRules{{
		ChainID: 1, Fees: fsm.FeeRules{PerTransaction: "1", PerPeriod: "1"},
		Tokens: []fsm.Asset{{Symbol: "TOK", Contract: token, Decimals: 6}},
		Limits: []fsm.Limit{{Asset: "TOK", ConfirmedBy: public, To: []string{fsm.ToAny}, PerPeriod: "500"}},
	}}}}
	_, err = n.Keys.CreateWallet(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: "hot"}, spec, vault.Wrapped{})
	noError(t, err)
	s := n.Control.State()
	r := wallet.Request{
		Name: "hot", Withdrawal: "w1", Confirmation: fsm.Confirmation{IssuedAt: time.Now().Unix()},
		Transaction: fmt.Appendf(nil, `{"chainId": 1, "nonce": 0, "gas": 60000, "gasPrice": "1", "to": %q,
			"data": "0x23b872dd%064s%064s%064x"}`, token, owner, recipient, 7),
	}
	text := fmt.Sprintf("conclave/v1/withdrawal\ncluster %s\nwallet hot\nid w1\nissued %d\nchain 1\nfrom %s\npay 0x%s 7 %s\n",
		c.ID, r.Confirmation.IssuedAt, strings.ToLower(s.Wallets().Of("hot").Account.Address), recipient, token)
	if e, err := n.Wallets.Check(t.Context(), c.Admin, r); err != nil || e.ConfirmationText != text+ownerLine {
		t.Errorf("wallet check shows %q: %v", e.ConfirmationText, err)
	}
	r.Confirmation.Signature = ed25519.Sign(ledger, []byte(text))
	if _, err := n.Wallets.Sign(t.Context(), c.Admin, r); err == nil || !strings.Contains(err.Error(), `the line "owner 0x`+owner) {
		t.Errorf("without the owner: %v", err)
	}
	r.Confirmation.Signature = ed25519.Sign(ledger, []byte(text+ownerLine))
	_, err = n.Wallets.Sign(t.Context(), c.Admin, r)
	noError(t, err)
}
