// Package tron decodes what a Tron wallet is asked to sign, and encodes the signed result. Chain is its adapter for vault/wallet. It is
// pure: it knows no rules, and contacts no chain.
//
// It reads transfers of TRX and of TRC-20 tokens, and delegations of energy; in a rescue, also unstaking. It refuses every other
// contract, and every field that it does not need. A node hashes its own encoding of a transaction, so only that encoding is accepted,
// and the id is computed from it.
//
// Tron's .proto files are LGPL, so the few messages are read with protowire. The tests compare the results with published transactions.
package tron
