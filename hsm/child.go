package hsm

import "fmt"

// MaxChildDepth bounds the path from a wallet's key to the key that signs. Wallets use two steps.
const MaxChildDepth = 8

// ChildInput asks for a wallet's signature by a secp256k1 key, or by one of its BIP-32 descendants.
type ChildInput struct {
	// ChainCode is the key's own. It is part of the xpub and no secret, so the caller keeps it.
	ChainCode [32]byte
	// Path leads from the key to the signer, by unhardened indexes. If it is empty, the key itself signs.
	Path []uint32
	// Taproot asks for the 64 bytes of BIP-340, by the signer's key tweaked as in BIP-86. Otherwise the signature is that of
	// SchemeECDSASHA256Recoverable.
	Taproot bool
	Digest  [32]byte
}

// WalletInput asks for one signature of a wallet, on any curve.
type WalletInput struct {
	Plain SignInput   // an ordinary signature by the wallet's key itself, which any token with the algorithm can make
	Child *ChildInput // if it is set, Plain is not used
}

// ForWallet asks for an ordinary ECDSA signature if that answers in, so that any token can make it.
func (in ChildInput) ForWallet() WalletInput {
	if len(in.Path) == 0 && !in.Taproot {
		return WalletInput{Plain: SignInput{Scheme: SchemeECDSASHA256Recoverable, Prehashed: true, Digest: in.Digest[:]}}
	}
	return WalletInput{Child: &in}
}

// Validate returns ErrInput for a path that is too long, or that leads to a key which the xpub does not show.
func (in ChildInput) Validate() error {
	if len(in.Path) > MaxChildDepth {
		return fmt.Errorf("%w: the path has %d steps; the limit is %d", ErrInput, len(in.Path), MaxChildDepth)
	}
	for _, index := range in.Path {
		if index >= 1<<31 {
			return fmt.Errorf("%w: a path below a wallet's key cannot have a hardened step", ErrInput)
		}
	}
	return nil
}
