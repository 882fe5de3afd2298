// Package approval describes a request to the people who decide on it. The command line and the console both show its Brief, so they use
// the same words.
//
// A Brief keeps three sources apart. What is signed is decoded here, from the bytes whose hash an approval signs, and no reply of a node
// changes it. What the node reports, and what the requester says, cannot be verified.
//
//	brief.go     Read, and the signed terms       headline.go  the act in one line      transfer.go  the act of a wallet
//	report.go    notes, old values, destructions  wallets.go   earlier payments, limits  address.go   addresses for the eye
//	fact.go      typed values as text
//
// Every term of fsm.TermsOf is shown, also one that this package does not know. The only exceptions repeat the headline.
package approval
