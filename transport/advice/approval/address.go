package approval

import (
	"encoding/hex"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/crypto/sha3"
)

// group is the number of characters that the eye compares at once.
const group = 4

// Checksummed writes a hexadecimal address in the mixed case of EIP-55. The signed bytes have it in lower case, and invoices and block
// explorers do not. The other forms of an address have only one spelling.
func Checksummed(address string) string {
	lower, prefixed := strings.CutPrefix(address, "0x")
	if !prefixed || len(lower) != 40 || strings.Trim(lower, "0123456789abcdef") != "" {
		return address
	}
	digits, hash := []byte(lower), sha3.NewLegacyKeccak256()
	hash.Write(digits)
	for i, nibble := range hex.EncodeToString(hash.Sum(nil))[:len(digits)] {
		if nibble >= '8' {
			digits[i] = byte(unicode.ToUpper(rune(digits[i])))
		}
	}
	return "0x" + string(digits)
}

// Short is the beginning and the end of an address. Anyone can make another address with the same ones, so it is only for headlines.
func Short(address string) string {
	const head = len("0x") + group
	if all := []rune(Checksummed(address)); len(all) > head+group+1 {
		return string(all[:head]) + "…" + string(all[len(all)-group:])
	}
	return address
}

// Piece is a part of a text. For an address, Groups has all of its characters in their own case, which may be its checksum.
type Piece struct {
	Text   string
	Groups []string
}

// Grouped divides an address into groups. What stands in the place of one, such as "any", stays whole.
func Grouped(address string) Piece {
	p := Piece{Text: address}
	if len(address) <= group || strings.Contains(address, " ") {
		return p
	}
	digits, prefixed := strings.CutPrefix(address, "0x")
	if prefixed {
		p.Groups = []string{"0x"}
	}
	for part := range slices.Chunk([]rune(digits), group) {
		p.Groups = append(p.Groups, string(part))
	}
	return p
}
