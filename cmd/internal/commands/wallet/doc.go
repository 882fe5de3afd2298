// Package wallet has the commands that create wallets, set their rules, and sign Ethereum and Bitcoin transactions with them.
package wallet
