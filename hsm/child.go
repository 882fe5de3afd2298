package hsm

import (
	"fmt"

	"github.com/btcsuite/btcd/btcec/v2/schnorr"
)

// MaxChildDepth is the most BIP-32 derivation steps allowed between a wallet's key and the child key that signs. Wallets use two steps.
const MaxChildDepth = 8

// ChildInput asks for a wallet's signature by a secp256k1 key, or by one of its BIP-32 descendants.
type ChildInput struct {
	// ChainCode is the chain code of the wallet's key. It is part of the xpub and not secret, so the caller stores it.
	ChainCode [32]byte
	// Path lists the unhardened BIP-32 indexes that derive the signing key from the wallet's key. If it is empty, the wallet's key signs.
	Path []uint32
	// Taproot asks for a 64-byte Schnorr signature (BIP-340), for which the signing key is first tweaked as in BIP-86. If it is false, the
	// signature uses SchemeECDSASHA256Recoverable.
	Taproot bool
	Digest  [32]byte
}

// WalletInput asks for one signature of a wallet, on any curve.
type WalletInput struct {
	// Plain asks for an ordinary signature by the wallet's own key. Any token that supports the key's algorithm can make it.
	Plain SignInput
	// Child asks for a signature by a derived key, or for a Taproot signature. If it is set, Plain is ignored.
	Child *ChildInput
	// Signer is the public key with which the signature for Child must verify. It is a point in SEC 1 encoding, or a 32-byte Taproot output
	// key.
	Signer []byte
}

// Verify checks the signature that was made for this input, in the same way as the blockchain will. spki is the wallet's own public key.
// Verify returns ErrVerify if the signature is wrong.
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

// verifySchnorr verifies a Schnorr signature as BIP-340 specifies. x is the 32-byte public key.
func verifySchnorr(_ Scheme, x, digest, signature []byte) bool {
	key, err := schnorr.ParsePubKey(x)
	if err != nil {
		return false
	}
	parsed, err := schnorr.ParseSignature(signature)
	return err == nil && parsed.Verify(digest, key)
}

// ForWallet converts the input to a WalletInput. If it needs neither a derived key nor Taproot, the result asks for an ordinary ECDSA
// signature, which any token can make. signer is the public key that must verify the signature: see WalletInput.Signer.
func (in ChildInput) ForWallet(signer []byte) WalletInput {
	if len(in.Path) == 0 && !in.Taproot {
		return WalletInput{Plain: SignInput{Scheme: SchemeECDSASHA256Recoverable, Prehashed: true, Digest: in.Digest[:]}}
	}
	return WalletInput{Child: &in, Signer: signer}
}

// Validate returns ErrInput if the path is too long or has a hardened index. A hardened child's public key cannot be derived from the
// wallet's extended public key (xpub).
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
