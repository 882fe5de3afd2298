// Package bitcoin decodes a PSBT that a Bitcoin wallet is asked to sign, and adds the signatures. Chain is its adapter for
// vault/wallet. It is pure: it knows no rules, and contacts no chain.
//
// It believes nothing that a PSBT claims. An input or output is the wallet's only if the wallet derives its script, and an amount counts
// only if the previous transaction proves it or the signature commits to it. Every input must be the wallet's, so the fee is the
// wallet's too. Signatures cover all inputs and outputs.
//
// Scripts, addresses and signature hashes are btcd's. The PSBT and its transactions are parsed here, because btcd's parser allocates
// what a length field asks for, does not name the field in its errors, drops entries when it writes a PSBT back, and has no version 2.
package bitcoin
