package control

import "github.com/conclave-vault/conclave/fsm"

// WalletRefusal tells a caller what to do about a transaction that a wallet has not signed.
type WalletRefusal struct {
	Class fsm.RefusalClass
	// SignedWithdrawal is a withdrawal id in the request that the wallet has signed before, and SignedTransaction is the id of its latest
	// transaction. They come with every class, because that transaction stays valid whatever the wallet says now.
	SignedWithdrawal, SignedTransaction string
	Advice                              string // the next step, for a person
}

// WalletError adds a WalletRefusal to an error, whose message and kind stay the same.
type WalletError struct {
	WalletRefusal
	Err error
}

func (e *WalletError) Error() string { return e.Err.Error() }
func (e *WalletError) Unwrap() error { return e.Err }
