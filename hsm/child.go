package hsm

import (
	"fmt"

	"github.com/btcsuite/btcd/btcec/v2/schnorr"
)

// MaxChildDepth bounds the path from a wallet's key to the key that signs. Wallets use two steps.
const MaxChildDepth = 8

// ChildInput asks for a wallet's signature by a secp256k1 key, or by one of its BIP-32 descendants.
type ChildInput struct {
	// ChainCode is the chain code of the wallet's key. It is part of the xpub and not secret, so the caller stores it.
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
	// Signer is the public key that must verify Child's signature: a point of SEC 1, or the 32 bytes of a Taproot output key.
	Signer []byte
}

// Verify checks a signature for in, as the blockchain will. spki is the public key of the wallet itself. It returns
// ErrVerify for a wrong signature.
func (in WalletInput) Verify(alg Algorithm, spki, signature []byte) error {
	if in.Child == nil {
		return Verify(alg, in.Plain, spki, signature)
	}
	verify := verifySecp256k1
	if in.Child.Taproot {
		verify = verifySchnorr
	}
	if !verify(SchemeECDSASHA256Recoverable, in.Signer, in.Child.Digest[:], signature) {
		return ErrVerify
	}
	return nil
}

// verifySchnorr is the verification of BIP-340.
func verifySchnorr(_ Scheme, x, digest, signature []byte) bool {
	key, err := schnorr.ParsePubKey(x)
	if err != nil {
		return false
	}
	parsed, err := schnorr.ParseSignature(signature)
	return err == nil && parsed.Verify(digest, key)
}

// ForWallet converts in to a WalletInput. Where an ordinary ECDSA signature is enough, the result asks for that, so that any token can make
// the signature. See WalletInput.Signer for signer.
func (in ChildInput) ForWallet(signer []byte) WalletInput {
	if len(in.Path) == 0 && !in.Taproot {
		return WalletInput{Plain: SignInput{Scheme: SchemeECDSASHA256Recoverable, Prehashed: true, Digest: in.Digest[:]}}
	}
	return WalletInput{Child: &in, Signer: signer}
}

// Validate returns ErrInput for a path that is too long, or that has a hardened step, whose key cannot be derived from the xpub.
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
