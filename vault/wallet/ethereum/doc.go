// Package ethereum decodes what an Ethereum wallet is asked to sign, and encodes the signed result. Chain is its adapter for
// vault/wallet. It is pure: it knows no rules, and contacts no chain.
//
// A digest is always computed from the decoded values, so the caller's rules see exactly what is signed. Decoders refuse unknown and
// repeated fields, have size limits, and name the field in every error. They also refuse what no rule may allow, because it hands over
// the account or hides what is signed: EIP-7702, a missing chain id, and a Safe's delegatecalls, refunds and bare hashes.
//
// go-ethereum is LGPL, so RLP and EIP-712 are written here. The tests in interop/wallets compare both with it.
package ethereum
