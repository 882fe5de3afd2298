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
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
)

func TestAConfirmedTransferFromIsSignedAtEveryLevel(t *testing.T) {
	token, owner, recipient := "0x"+strings.Repeat("4", 40), strings.Repeat("3", 40), strings.Repeat("2", 40)
	ownerLine := "owner 0x" + owner + "\n"
	ledger := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	public, err := x509.MarshalPKIXPublicKey(ledger.Public())
	noError(t, err)

	for _, want := range []struct {
		level             uint32
		accepted, refused string // the end of the text
		refusal, alerted  string
	}{
		{level: 2, refused: ownerLine, refusal: `no line "owner"`, alerted: "1"},
		{level: 3, accepted: ownerLine, refusal: `the line "owner 0x` + owner},
	} {
		t.Run(fmt.Sprint("level ", want.level), func(t *testing.T) {
			c := vaulttest.StartAtLevel(t, want.level, "n1")
			n := c.Node("n1")
			for name, limit := range map[fsm.KeyName]fsm.Limit{
				"hot":         {Asset: "TOK", ConfirmedBy: public},
				"unconfirmed": {Asset: "TOK"},
				"ether":       {Asset: "ETH", ConfirmedBy: public},
			} {
				limit.To, limit.PerPeriod = []string{fsm.ToAny}, "500"
				spec := wallet.Spec{Chain: "ethereum", Rules: fsm.WalletRules{Period: time.Hour, Chains: []fsm.ChainRules{{
					ChainID: 1, Fees: fsm.FeeRules{PerTransaction: "1", PerPeriod: "1"},
					Tokens: []fsm.Asset{{Symbol: "TOK", Contract: token, Decimals: 6}}, Limits: []fsm.Limit{limit},
				}}}}
				_, err := n.Keys.CreateWallet(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: name}, spec, vault.Wrapped{})
				noError(t, err)
			}
			s := n.Control.State()
			r := wallet.Request{
				Name: "hot", Withdrawal: "w1", Confirmation: fsm.Confirmation{IssuedAt: time.Now().Unix()},
				Transaction: fmt.Appendf(nil, `{"chainId": 1, "nonce": 0, "gas": 60000, "gasPrice": "1", "to": %q,
					"data": "0x23b872dd%064s%064s%064x"}`, token, owner, recipient, 7),
			}
			text := fmt.Sprintf("conclave/v1/withdrawal\ncluster %s\nwallet hot\nid w1\nissued %d\nchain 1\nfrom %s\npay 0x%s 7 %s\n",
				c.ID, r.Confirmation.IssuedAt, strings.ToLower(s.Wallets().Of("hot").Account.Address), recipient, token)
			if e, err := n.Wallets.Check(t.Context(), c.Admin, r); err != nil || e.ConfirmationText != text+want.accepted {
				t.Errorf("wallet check shows %q: %v", e.ConfirmationText, err)
			}
			r.Confirmation.Signature = ed25519.Sign(ledger, []byte(text+want.refused))
			if _, err := n.Wallets.Sign(t.Context(), c.Admin, r); err == nil || !strings.Contains(err.Error(), want.refusal) {
				t.Errorf("with the text of the other level: %v", err)
			}
			r.Confirmation.Signature = ed25519.Sign(ledger, []byte(text+want.accepted))
			_, err := n.Wallets.Sign(t.Context(), c.Admin, r)
			noError(t, err)

			raised := alert.Describe("confirmations-ambiguous", alert.Facts{State: s})
			if wallets, _, _ := strings.Cut(raised, " "); wallets != want.alerted {
				t.Errorf("the alert is %q", raised)
			}
		})
	}
}
