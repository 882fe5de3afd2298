// Package wallet has the commands that create wallets, set their rules, and sign transactions with them.
package wallet
