// Package krl reads and writes OpenSSH's key revocation lists (PROTOCOL.krl), which x/crypto does not support.
//
// sshd refuses every public key if it cannot read its KRL. So the parser accepts only what sshd does, and a list is always written anew
// from its entries. The package has no state, and decides nothing about who may revoke what.
package krl
