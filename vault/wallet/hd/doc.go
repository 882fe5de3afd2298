// Package hd names the addresses of a wallet: BIP-32 paths, the extended public key and the declared range.
//
// A wallet's key is the account key of BIP-44, such as m/84'/0'/0', and never the master key: a phrase may hold other accounts, which
// the cluster has no need to know. The token keeps the scalar like any secp256k1 key. The chain code is public, and is stored with the
// wallet in the notation of output descriptors (BIP-380), "[fingerprint/path]xpub…". A generated account has no master key, and the
// fingerprint 00000000.
//
// A node derives only public keys here. The functions that take a secret are for the command line, at import and at recovery, and
// leave the arithmetic to hsm/k256.
package hd
