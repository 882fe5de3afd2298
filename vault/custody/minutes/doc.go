// Package minutes is the record of one ceremony for people who were not there: a signed JSON file, and a page to print and to sign in ink.
//
// A node writes it from its state and signs it with its identity key. Verify needs nothing but the file: the rosters in it lead from the genesis to that node's key,
// and custodians' own signatures are checked beside the node's word. Which cluster it is of, the reader learns by comparing the genesis fingerprint.
//
// It never has a secret, nor the commitments that hide one. It has no locks and no goroutines.
package minutes
