// Package wallet signs blockchain transactions with keys that have rules. It decodes a request into an fsm.Transfer, signs
// through the guard, and releases the signature once the state machine has counted it.
//
// It decides nothing: the rules, the limits and the approvals are in fsm, so every replica enforces them. Each chain is a package
// below this one, behind the interface in package chain, and knows nothing of rules. No package contacts a chain.
//
//	chains    the list of chains
//	spec      what a new wallet is, and the canonical spelling of rules
//	account   a wallet's addresses
//	decode    a request as a transfer, and how to sign it
//	sign      signing, and checking without signing
//	keeper    reading wallets, changing their rules, and noting backups
package wallet
