// Package chain is the interface between vault/wallet and the package of one blockchain. A chain translates: it derives addresses, decodes
// a request into what fsm judges, and encodes the signed result. It decides nothing, and a node never gives it a private key.
//
// What the replicas must know of a chain is its row in fsm's table of families. See "Adding a chain" in ../DESIGN.md.
package chain
