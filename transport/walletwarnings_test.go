package transport_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var ownedSafe = "0x" + strings.Repeat("5", 40)

// safeMessage has a Safe pay 9 wei. Its baseGas is 0, and dataGas is not declared.
func safeMessage(safe, to string, dataGas int) *vaultpb.SignTransactionRequest {
	const message = `{"primaryType":"SafeTx","types":{"SafeTx":[{"name":"to","type":"address"},{"name":"value","type":"uint256"},
		{"name":"data","type":"bytes"},{"name":"operation","type":"uint8"},{"name":"baseGas","type":"uint256"},
		{"name":"gasPrice","type":"uint256"},{"name":"nonce","type":"uint256"}]},"domain":{"chainId":1,"verifyingContract":%q},
		"message":{"to":%q,"value":9,"data":"0x","operation":0,"baseGas":0,"dataGas":%d,"gasPrice":0,"nonce":4}}`
	return &vaultpb.SignTransactionRequest{Name: "hot", TypedData: fmt.Sprintf(message, safe, to, dataGas)}
}

// safeExecution is the same payment as a call of execTransaction.
func safeExecution(safe, to string) *vaultpb.SignTransactionRequest {
	return sending(0, safe, 0, tokenCall("6a761202", to, 9)+fmt.Sprintf(strings.Repeat("%064x", 10), 320, 0, 0, 0, 0, 0, 0, 352, 0, 0))
}

// warned checks that the caller who opened a request got a warning, and that its approver gets it too.
func (w treasury) warned(err error, says string) {
	w.Helper()
	r, failed := w.approver.GetRequest(w.Context(), &vaultpb.GetRequestRequest{Id: kind.Metadata(err)[kind.MetaRequest]})
	if failed != nil || !strings.Contains(fmt.Sprint(err), says) {
		w.Fatalf("the caller got %v, want a request and %q: %v", err, says, failed)
	}
	if got := r.GetRequest().GetWarnings(); !strings.Contains(fmt.Sprint(got), says) {
		w.Errorf("the approver got %q, want %q", got, says)
	}
}

func TestWarningsAndTheRescueOfASafe(t *testing.T) {
	w := newTreasury(t)
	rules := treasuryRules("1")
	setRules := func() error {
		_, err := w.admin.SetWalletRules(w.Context(), &vaultpb.SetWalletRulesRequest{Name: "hot", Rules: rules})
		return err
	}
	rules.Rescue = tokenAddress
	_, err := w.admin.CreateWallet(w.Context(), &vaultpb.CreateWalletRequest{Name: "other", Chain: "ethereum", Rules: rules})
	for _, err := range []error{err, setRules()} {
		if kind.Of(err) != kind.InvalidArgument || !strings.Contains(err.Error(), "is the contract or mint of USD") {
			w.Errorf("a token's contract as the rescue address: %v", err)
		}
	}
	rules.Rescue, rules.Chains[0].Safes = shopAddress, []string{ownedSafe}
	w.approves(setRules())
	must(w, setRules())

	walletRefuses(w.T, w.admin, sending(0, tokenAddress, 2, ""), kind.Denied, "the money would be lost")
	for range 2 { // a Safe's call is not refused, and the second call finds its request open
		w.warned(w.sign(safeMessage(ownedSafe, tokenAddress, 0)), "is the contract or mint of USD")
	}
	err = w.sign(safeMessage(ownedSafe, shopAddress, 1))
	w.warned(err, "dataGas and baseGas disagree")
	w.approves(err)
	if got := walletSigns(w.T, w.admin, safeMessage(ownedSafe, shopAddress, 0)).GetWarnings(); len(got) > 0 {
		w.Errorf("the corrected message: %q", got)
	}

	w.change("hot", 0, vaultpb.KeyAction_KEY_ACTION_COMPROMISE)
	for _, r := range []*vaultpb.SignTransactionRequest{
		safeMessage(ownedSafe, w.address, 0), safeMessage(tokenAddress, shopAddress, 0),
		safeExecution(ownedSafe, w.address), safeExecution(tokenAddress, shopAddress),
	} {
		walletRefuses(w.T, w.admin, r, kind.KeyState, "only transfers to its rescue address")
	}
	for _, r := range []*vaultpb.SignTransactionRequest{safeExecution(ownedSafe, shopAddress), safeMessage(ownedSafe, shopAddress, 0)} {
		w.approves(w.sign(r))
		must(w, w.sign(r))
	}
}
