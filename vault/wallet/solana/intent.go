package solana

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// lookupError refuses a message with address lookup tables, and keeps its intent.
type lookupError struct {
	error
	intent []byte
}

func (e lookupError) Unwrap() error { return e.error }

// Intent implements chain.Account.
func (account) Intent(r chain.Request) []byte {
	m, err := parse(r.Transaction)
	if lookup, is := errors.AsType[lookupError](err); is {
		return lookup.intent
	}
	if err != nil {
		return nil
	}
	return m.intent()
}

// intent lists the instructions that do not set the fee. It names their accounts, because a new instruction moves the positions.
func (m *message) intent() []byte {
	name := func(position byte) string {
		if inTables := int(position) - len(m.accounts); inTables >= 0 {
			return fmt.Sprint(inTables)
		}
		return m.accounts[position].String()
	}
	text := fmt.Appendf(nil, "tables %x", m.tables)
	for _, in := range m.compiled {
		if name(in.program) == budgetProgram.String() {
			continue
		}
		text = fmt.Appendf(text, "\n%s %x", name(in.program), in.data)
		for _, position := range in.accounts {
			text = fmt.Append(text, " ", name(position))
		}
	}
	return text
}
