package anychain

import (
	"bytes"
	"encoding/hex"
	"iter"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/address/v2/base58"
	"github.com/btcsuite/btcd/address/v2/bech32"
	"golang.org/x/crypto/sha3"

	"github.com/conclave-vault/conclave/vault/wallet/bitcoin"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
	"github.com/conclave-vault/conclave/vault/wallet/solana"
	"github.com/conclave-vault/conclave/vault/wallet/tron"
)

const (
	maxAddress = 128 // characters; decoding base58 takes quadratic time
	hashSize   = 20

	base58Digits = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
	rippleDigits = "rpshnaf39wBUDNEGHJKLM4PQRST7VWXYZ2bcdeCg65jkm8oFqi1tuvAxyz"
	base32Digits = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
)

// IsAddress reports whether the text is a valid address on some chain.
func IsAddress(text string) bool {
	if len(text) > maxAddress || strings.ContainsFunc(text, func(r rune) bool { return r > '~' }) {
		return false
	}
	if parses(ethereum.Chain{}, "", text) || parses(tron.Chain{}, "", text) || isBech32(text) || isCashAddr(text) {
		return true
	}
	return isBase58(text) && (isBase58Check(text) || isRipple(text) || isMonero(text) || isSolana(text))
}

// Among returns IsAddress for the entries of one file. OFAC lists 32 bytes in hex, the form of a payment id, among Monero's addresses.
// That form has no checksum, so it passes only in a file that has a Monero address.
func Among(entries iter.Seq[string]) func(text string) bool {
	const paymentIDSize = 32
	if !hasMonero(entries) {
		return IsAddress
	}
	return func(text string) bool {
		id, err := hex.DecodeString(text)
		return (err == nil && len(id) == paymentIDSize) || IsAddress(text)
	}
}

func hasMonero(entries iter.Seq[string]) bool {
	for text := range entries {
		if isBase58(text) && isMonero(text) {
			return true
		}
	}
	return false
}

func isBase58(text string) bool { return strings.Trim(text, base58Digits) == "" }

func parses(c chain.Chain, network bitcoin.Network, text string) bool {
	_, err := c.ParseAddress(string(network), text)
	return err == nil
}

// isSolana has no checksum to go by, and bech32 or hex with a character too many can be 32 bytes in base58. Those have letters of one
// case, which fewer than one real address in a billion has.
func isSolana(text string) bool {
	return text != strings.ToLower(text) && text != strings.ToUpper(text) && parses(solana.Chain{}, "", text)
}

// isBase58Check accepts a hash after a version of one byte, as in Litecoin and Dash, or of two, as in Zcash.
func isBase58Check(text string) bool {
	payload, _, err := base58.CheckDecode(text)
	return err == nil && (len(payload) == hashSize || len(payload) == hashSize+1)
}

// isRipple takes base58 digits, which XRP uses in another order.
func isRipple(text string) bool {
	return isBase58Check(strings.Map(func(r rune) rune { return rune(base58Digits[strings.IndexRune(rippleDigits, r)]) }, text))
}

var bitcoinPrefixes = map[string]bitcoin.Network{"bc": bitcoin.Mainnet, "tb": bitcoin.Testnet, "bcrt": bitcoin.Regtest}

func isBech32(text string) bool {
	prefix, data, err := bech32.DecodeNoLimit(text)
	if network, known := bitcoinPrefixes[prefix]; known { // BIP-350 demands more than a checksum
		return parses(bitcoin.Chain{}, network, text)
	}
	return err == nil && 5*len(data) >= 8*hashSize
}

// isCashAddr verifies the 40-bit checksum of a Bitcoin Cash address, which covers the prefix even where that is left out.
func isCashAddr(text string) bool {
	const prefix = "bitcoincash"
	sum := uint64(1)
	add := func(digit int) {
		top := sum >> 35
		sum = sum&(1<<35-1)<<5 ^ uint64(digit)
		for bit, generator := range [...]uint64{0x98f2bc8e61, 0x79b76d99e2, 0xf33e5fb3c4, 0xae2eabe2a8, 0x1e4f43e470} {
			sum ^= generator * (top >> bit & 1)
		}
	}
	for _, r := range prefix + "\x00" {
		add(int(r & 31))
	}
	for _, r := range strings.TrimPrefix(strings.ToLower(text), prefix+":") {
		digit := strings.IndexRune(base32Digits, r)
		if digit < 0 {
			return false
		}
		add(digit)
	}
	return sum == 1
}

// isMonero takes base58 digits, of which Monero writes 11 for each 8 bytes, and 7 for the last 5. The last 4 bytes are a checksum.
func isMonero(text string) bool {
	const standard, integrated, block, checksum = 95, 106, 11, 4
	if len(text) != standard && len(text) != integrated {
		return false
	}
	var b []byte
	for digits := range slices.Chunk([]byte(text), block) {
		size, number := len(digits)*8/block, bytes.TrimLeft(base58.Decode(string(digits)), "\x00")
		if len(number) > size {
			return false
		}
		b = slices.Concat(b, make([]byte, size-len(number)), number)
	}
	h := sha3.NewLegacyKeccak256()
	h.Write(b[:len(b)-checksum])
	return bytes.HasSuffix(b, h.Sum(nil)[:checksum])
}
