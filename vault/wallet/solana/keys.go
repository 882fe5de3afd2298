package solana

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// accountPath is the first account of Phantom, Solflare and solana-go.
var accountPath = hd.Path{hd.Hardened + 44, hd.Hardened + 501, hd.Hardened, hd.Hardened}

// pkcs8Prefix is everything before the seed in an Ed25519 key (RFC 8410).
const pkcs8Prefix = "\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20"

var errOneAddress = errors.New("a Solana wallet has one address, so it is not HD and has no paths")

// PKCS8 implements chain.Keys.
func (Chain) PKCS8(seed []byte) ([]byte, error) {
	if len(seed) != ed25519.SeedSize {
		return nil, fmt.Errorf("%w: a private key has %d bytes", hd.ErrInvalid, ed25519.SeedSize)
	}
	return slices.Concat([]byte(pkcs8Prefix), seed), nil
}

// FromPhrase implements chain.Keys by SLIP-10. The empty path derives nothing: like solana-keygen new, it takes the start of the seed.
func (c Chain) FromPhrase(phrase, passphrase []byte, account hd.Path) (pkcs8 []byte, extended string, err error) {
	if slices.ContainsFunc(account, func(index uint32) bool { return index < hd.Hardened }) {
		return nil, "", fmt.Errorf("%w: every step of a Solana account's path is hardened, as in m/%s", hd.ErrInvalid, accountPath)
	}
	node, err := hd.Seed(phrase, passphrase) // from the first step on, it is a key and its chain code
	if err != nil {
		return nil, "", err
	}
	defer clear(node)
	step := func(key []byte, parts ...[]byte) {
		mac := hmac.New(sha512.New, key)
		for _, part := range parts {
			mac.Write(part)
		}
		mac.Sum(node[:0])
	}
	if len(account) > 0 {
		step([]byte("ed25519 seed"), node)
	}
	for _, index := range account {
		step(node[ed25519.SeedSize:], []byte{0}, node[:ed25519.SeedSize], binary.BigEndian.AppendUint32(nil, index))
	}
	pkcs8, err = c.PKCS8(node[:ed25519.SeedSize])
	return pkcs8, "", err
}

// Extend implements chain.Keys. Ed25519 has no public derivation.
func (Chain) Extend([]byte, hd.Path) (string, error) { return "", errOneAddress }

// FromKeyFile implements chain.KeyImporter. It reads a key pair as solana-keygen writes it, or in base58 or hex, and a bare seed in hex.
// A bare seed in base58 cannot be told from an address, whose funds anyone could then take.
func (c Chain) FromKeyFile(file []byte) ([]byte, error) {
	text := bytes.TrimSpace(file)
	inHex, hexErr := hex.AppendDecode(nil, bytes.TrimPrefix(text, []byte("0x")))
	defer clear(inHex)
	var pair []byte
	switch {
	case hexErr == nil && len(inHex) == ed25519.SeedSize:
		return c.PKCS8(inHex)
	case hexErr == nil:
		pair = inHex
	case isBase58(string(text)):
		pair = base58.Decode(string(text))
	case !bytes.HasPrefix(text, []byte("[")) || json.Unmarshal(text, &pair) != nil: // its error would quote a part of the secret
		clear(pair)
		pair = nil
	}
	defer clear(pair)
	if len(pair) != ed25519.PrivateKeySize {
		return nil, fmt.Errorf("%w: the file holds no Solana key: give the 64 numbers that solana-keygen writes, the same bytes in base58, "+
			"or 64 hexadecimal digits; for a BIP-39 phrase, use --phrase-file", hd.ErrInvalid)
	}
	seed := pair[:ed25519.SeedSize]
	derived := ed25519.NewKeyFromSeed(seed)
	defer clear(derived)
	if !hmac.Equal(derived, pair) {
		return nil, fmt.Errorf("%w: the key pair is damaged: its public key does not belong to its private key", hd.ErrInvalid)
	}
	return c.PKCS8(seed)
}

// Recover implements chain.Account. The paths are for the other wallets of a recovery.
func (a account) Recover(seed []byte, _ []hd.Path) (chain.Secrets, error) {
	var pair ed25519.PrivateKey
	if len(seed) == ed25519.SeedSize {
		pair = ed25519.NewKeyFromSeed(seed)
		defer clear(pair)
	}
	if !bytes.HasSuffix(pair, a.address[:]) {
		return chain.Secrets{}, fmt.Errorf("%w: the private key does not belong to the wallet", hd.ErrInvalid)
	}
	return chain.Secrets{
		Keys:    []chain.AddressKey{{Address: a.address.String(), PrivateKey: base58.Encode(pair)}},
		KeyFile: strings.ReplaceAll(fmt.Sprintf("%d", pair), " ", ","),
	}, nil
}
