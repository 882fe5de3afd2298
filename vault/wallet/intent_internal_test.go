package wallet

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestATypedMessageCountsOnceAtAnyNonce(t *testing.T) {
	j := job{account: hdAccount(fsm.Ethereum).account}
	for _, form := range []string{"%s", "%q"} {
		hash := func(value, nonce int) [32]byte {
			text := fmt.Sprintf(`{"primaryType":"SafeTx","message":{"value":%d,"nonce":%d,"safeTxGas":%[2]d}}`, value, nonce)
			j.Command.Transfer = fsm.Transfer{Kind: fsm.KindSafe, Data: []byte(text)}
			return j.intentHash(Request{TypedData: fmt.Appendf(nil, form, text)})
		}
		if first := hash(1, 0); first != hash(1, 1) || first == hash(2, 0) {
			t.Errorf("in the form %s, the hash must depend on the value, and not on the nonce", form)
		}
	}
}

func FuzzIntentNeverPanics(f *testing.F) {
	accounts := []keyedAccount{hdAccount(fsm.Bitcoin), hdAccount(fsm.Ethereum), hdAccount(fsm.Tron)}
	f.Add(accounts[0].psbt(output{path: []uint32{1, 0}, amount: 1}))
	for _, text := range []string{"null", `"null"`, `{"message":7}`, "0a0200015a05"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(_ *testing.T, input []byte) {
		for _, a := range accounts {
			a.Intent(Request{Transaction: input, PSBT: input})
			a.Intent(Request{TypedData: input})
		}
	})
}
