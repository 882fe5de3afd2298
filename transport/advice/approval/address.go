package approval

import (
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/crypto/sha3"
)

// group is the number of characters that the eye compares at once.
const group = 4

// address matches the forms of EIP-55, BIP-173, Base58Check and 32 bytes in base58. An address of another form is still shown in full,
// only without groups.
var address = regexp.MustCompile(`\b(?:0x[0-9a-fA-F]{40}|(?:bc|tb|bcrt)1[a-z0-9]{11,87}|[123mnT][1-9A-HJ-NP-Za-km-z]{25,34}|` +
	`[1-9A-HJ-NP-Za-km-z]{42,44})\b`)

var unchecked = regexp.MustCompile(`\b0x[0-9a-f]{40}\b`)

// Checksummed writes the hexadecimal addresses of a text in the mixed case of EIP-55. The signed bytes have them in lower case, and
// invoices and block explorers do not. The other forms of an address have only one spelling.
func Checksummed(text string) string {
	return unchecked.ReplaceAllStringFunc(text, func(lower string) string {
		digits, hash := []byte(lower[len("0x"):]), sha3.NewLegacyKeccak256()
		hash.Write(digits)
		for i, nibble := range hex.EncodeToString(hash.Sum(nil))[:len(digits)] {
			if nibble >= '8' {
				digits[i] = byte(unicode.ToUpper(rune(digits[i])))
			}
		}
		return "0x" + string(digits)
	})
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

// Pieces cuts a text before and after each address.
func Pieces(text string) (all []Piece) {
	end := 0
	for _, at := range address.FindAllStringIndex(text, -1) {
		found := Piece{Text: text[at[0]:at[1]]}
		digits, prefixed := strings.CutPrefix(found.Text, "0x")
		if prefixed {
			found.Groups = []string{"0x"}
		}
		for part := range slices.Chunk([]byte(digits), group) {
			found.Groups = append(found.Groups, string(part))
		}
		all, end = append(all, Piece{Text: text[end:at[0]]}, found), at[1]
	}
	return append(all, Piece{Text: text[end:]})
}
