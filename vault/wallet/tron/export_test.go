package tron

import "fmt"

// Description is a transaction that needs no account.
type Description struct{ ID, Words string }

// Describe has the type, the sender, the recipient and the amount in Words, or else the error.
func Describe(raw []byte) Description {
	t, err := parseTransaction(raw, false)
	if err != nil {
		return Description{Words: err.Error()}
	}
	return Description{fmt.Sprintf("%x", t.id()), fmt.Sprint(t.contract, " ", t.owner, " ", t.to, " ", t.amount)}
}
