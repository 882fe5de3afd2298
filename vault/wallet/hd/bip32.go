package hd

import "github.com/conclave-vault/conclave/hsm"

// BIP32 is chain.Keys for every chain on secp256k1.
type BIP32 struct{}

// PKCS8 calls the function of that name.
func (BIP32) PKCS8(scalar []byte) ([]byte, error) { return PKCS8(scalar) }

// FromPhrase calls the function of that name.
func (BIP32) FromPhrase(phrase, passphrase []byte, account Path) (pkcs8 []byte, extended string, err error) {
	return FromPhrase(phrase, passphrase, account)
}

// Extend calls the function of that name.
func (BIP32) Extend(spki []byte, account Path) (string, error) { return Extend(spki, account) }

// Algorithm is that of a wallet's key. Derives says that other keys than the wallet's own sign, which only soft tokens can do.
func Algorithm(derives bool) hsm.Algorithm {
	if derives {
		return hsm.BIP32Secp256k1
	}
	return hsm.ECDSASecp256k1
}
