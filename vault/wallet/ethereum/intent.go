package ethereum

import (
	"encoding/json"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// attemptFields are those of a transaction or a typed message that a client chooses again for each attempt.
var attemptFields = []string{
	"nonce", "type", "gas", "gasPrice", "maxFeePerGas", "maxPriorityFeePerGas", "maxFeePerBlobGas", "accessList",
	"safeTxGas", "baseGas", "dataGas",
}

// Intent implements chain.Account.
func (account) Intent(r chain.Request) []byte {
	if len(r.TypedData) == 0 {
		return withoutAttempt(r.Transaction)
	}
	text := r.TypedData
	if inner := ""; json.Unmarshal(text, &inner) == nil { // JSON-RPC clients send the object in a string
		text = []byte(inner)
	}
	var typed map[string]json.RawMessage
	if json.Unmarshal(text, &typed) != nil || typed == nil {
		return nil
	}
	typed["message"] = withoutAttempt(typed["message"])
	return sortedJSON(typed)
}

func withoutAttempt(object []byte) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(object, &fields) != nil {
		return nil
	}
	for _, name := range attemptFields {
		delete(fields, name)
	}
	return sortedJSON(fields)
}

func sortedJSON(fields map[string]json.RawMessage) []byte {
	text, err := json.Marshal(fields)
	if err != nil {
		return nil
	}
	return text
}
