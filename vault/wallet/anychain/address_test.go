package anychain_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/vault/wallet/anychain"
)

// checksummed has made-up addresses, and the examples of specifications.
var checksummed = map[string]string{
	"Ethereum":        "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf",
	"Tron":            "TMVQGm1qAQYVdetCeGRRkTWYYrLXuHK2HC",
	"Bitcoin":         "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4",
	"Litecoin":        base58.CheckEncode(bytes.Repeat([]byte{7}, 20), 0x30),
	"Litecoin SegWit": "ltc1qw508d6qejxtdg4y5r3zarvary0c5xw7kgmn4n9",
	"Zcash":           base58.CheckEncode(bytes.Repeat([]byte{0xb8}, 21), 0x1c),
	"Bitcoin Cash":    "bitcoincash:qpm2qsznhks23z7629mms6s4cwef74vcwvy22gdx6a",
	"without prefix":  "qpm2qsznhks23z7629mms6s4cwef74vcwvy22gdx6a",
	"XRP":             "rHb9CJAWyB4rj91VRWn96DkukG4bwdtyTh",
	"Monero":          "44AFFq5kSiGBoZ4NMDwYtN18obc8AemS33DBLWs3H7otXft3XjrpDtQGv7SqSsaBYBb98uNbr2VBBEt7f2wfn3RVGQBEP3A",
}

func TestATypingErrorIsNoAddressOfAnotherChain(t *testing.T) {
	for name, text := range checksummed {
		if !anychain.IsAddress(text) {
			t.Errorf("%s: %s is not recognised", name, text)
		}
		for i := range text {
			cut := text[:min(i, 42)] // 43 or 44 digits of base58 are a valid Solana address, whatever they were cut from
			for _, typo := range []string{cut, text[:i] + text[i+1:], text[:i] + "3" + text[i+1:], text[:i] + "3" + text[i:]} {
				if typo != text && anychain.IsAddress(typo) {
					t.Errorf("%s: %s passes for an address", name, typo)
				}
			}
		}
	}
}

func TestTextsWithoutAChecksum(t *testing.T) {
	for _, text := range []string{"BLbDu5FZUdSfLrGejhuaWw5iMJBo3j3TVRyPv9rfJyMA", "0x" + strings.Repeat("a", 40)} {
		if !anychain.IsAddress(text) {
			t.Errorf("%s is not recognised", text)
		}
	}
	privateKey := base58.CheckEncode(bytes.Repeat([]byte{7}, 32), 0x80)
	for _, text := range []string{"address", "<html>", strings.Repeat("ab", 32), "T" + strings.Repeat("€", 11), privateKey} {
		if anychain.IsAddress(text) {
			t.Errorf("%s passes for an address", text)
		}
	}
}

func TestAPaymentIDPassesOnlyAmongMoneroAddresses(t *testing.T) {
	id := strings.Repeat("ab", 32)
	for name, text := range checksummed {
		passes := anychain.Among(slices.Values([]string{id, text}))
		if passes(id) != (name == "Monero") || passes(id[2:]) || !passes(text) {
			t.Errorf("beside %s, the id passes: %t, a shorter one: %t, the address: %t", name, passes(id), passes(id[2:]), passes(text))
		}
	}
}

func FuzzAnAddressIsOnePrintableWord(f *testing.F) {
	for _, text := range checksummed {
		f.Add(text)
		f.Add(strings.Replace(text, "k", "\u212a", 1)) // its lower case is k
	}
	f.Fuzz(func(t *testing.T, text string) {
		if anychain.IsAddress(text) && strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
			t.Errorf("%q passes for an address", text)
		}
	})
}
