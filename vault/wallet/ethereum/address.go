package ethereum

import (
	"encoding/hex"
	"strings"

	"golang.org/x/crypto/sha3"

	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// AccountPath is the first account of BIP-44 for Ethereum, which other EVM chains use too.
var AccountPath = hd.Path{hd.Hardened + 44, hd.Hardened + 60, hd.Hardened}

// Address is an account or a contract.
type Address [20]byte

// AddressOf returns the address of a key.
func AddressOf(c hd.Child) Address {
	sum := keccak(c.PublicKey.SerializeUncompressed()[1:])
	return Address(sum[12:])
}

// ParseAddress reads 0x and 40 hex digits. If they are in mixed case, the checksum of EIP-55 must be right.
func ParseAddress(text string) (Address, error) { return parseAddress("address", text) }

func parseAddress(field, text string) (Address, error) {
	digits, prefixed := strings.CutPrefix(text, "0x")
	b, err := hex.DecodeString(digits)
	if !prefixed || err != nil || len(b) != len(Address{}) {
		return Address{}, invalid(field, "%.50q is not 0x and 40 hex digits", text)
	}
	a := Address(b)
	if mixed := digits != strings.ToLower(digits) && digits != strings.ToUpper(digits); mixed && a.String() != text {
		return Address{}, invalid(field, "the checksum of %s is wrong (EIP-55), so it is probably mistyped", text)
	}
	return a, nil
}

// String returns the mixed case of EIP-55.
func (a Address) String() string {
	digits := hex.AppendEncode(nil, a[:])
	sum := keccak(digits)
	for i, c := range digits {
		if c >= 'a' && sum[i/2]<<(i%2*4)&0x80 != 0 {
			digits[i] = c - 'a' + 'A'
		}
	}
	return "0x" + string(digits)
}

// keccak is Keccak-256, which pads differently from SHA3-256.
func keccak(parts ...[]byte) [32]byte {
	h := sha3.NewLegacyKeccak256()
	for _, part := range parts {
		h.Write(part)
	}
	return [32]byte(h.Sum(nil))
}
