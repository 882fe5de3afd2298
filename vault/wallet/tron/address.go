package tron

import (
	"encoding/hex"
	"fmt"

	"github.com/btcsuite/btcd/address/v2/base58"
	"golang.org/x/crypto/sha3"

	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

const (
	addressPrefix = 0x41 // on every network
	base58Length  = 34
)

// address is an account or a contract, without its prefix.
type address [20]byte

func addressOf(c hd.Child) address {
	h := sha3.NewLegacyKeccak256()
	h.Write(c.PublicKey.SerializeUncompressed()[1:])
	return address(h.Sum(nil)[12:])
}

// String returns Base58Check.
func (a address) String() string { return base58.CheckEncode(a[:], addressPrefix) }

// prefixed reads an address as a transaction has it.
func prefixed(b []byte) (address, bool) {
	if len(b) != 1+len(address{}) || b[0] != addressPrefix {
		return address{}, false
	}
	return address(b[1:]), true
}

// parseAddress reads Base58Check, or the hex that a node's API writes by default.
func parseAddress(text string) (address, error) {
	if len(text) == base58Length && text[0] == 'T' {
		b, prefix, err := base58.CheckDecode(text)
		if a, valid := prefixed(append([]byte{prefix}, b...)); valid && err == nil {
			return a, nil
		}
		return address{}, fmt.Errorf("the checksum of %q is wrong, so it is probably mistyped", text)
	}
	b, err := hex.DecodeString(text)
	if a, valid := prefixed(b); valid && err == nil {
		return a, nil
	}
	return address{}, fmt.Errorf("%.50q is not a Tron address, which is T and 33 letters or digits, or 41 and 40 hex digits", text)
}
