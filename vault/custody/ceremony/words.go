package ceremony

import (
	"slices"
	"strings"

	"github.com/cosmos/go-bip39"

	"github.com/conclave-vault/conclave/fsm"
)

// What people read aloud or write down is in the 2,048 English words of BIP 39. Each has 11 bits, and its first four letters tell it from all others.
const (
	wordBits = 11
	// fingerprintWords have 176 bits: whoever looks for two rosters with the same words needs 2^88 tries. No wallet's seed has that many words.
	fingerprintWords = 16
)

// wordsOf reads n words from the start of b; what is missing counts as zeros.
func wordsOf(b []byte, n int) []string {
	words := make([]string, n)
	for i := range words {
		number := 0
		for bit := i * wordBits; bit < (i+1)*wordBits; bit++ {
			if number <<= 1; bit/8 < len(b) {
				number |= int(b[bit/8] >> (7 - bit%8) & 1)
			}
		}
		words[i] = bip39.EnglishWordList[number]
	}
	return words
}

// bytesOf is the reverse, for words of the list.
func bytesOf(words []string) []byte {
	b := make([]byte, (len(words)*wordBits+7)/8)
	for i, word := range words {
		for j := range wordBits {
			bit := i*wordBits + j
			b[bit/8] |= byte(bip39.ReverseWordMap[word]>>(wordBits-1-j)&1) << (7 - bit%8)
		}
	}
	return b
}

// wordOf finds the word that somebody typed: all of it, or its first four letters and more.
func wordOf(typed string) (string, bool) {
	typed = strings.ToLower(typed)
	i, whole := slices.BinarySearch(bip39.EnglishWordList, typed)
	if whole || len(typed) >= 4 && i < len(bip39.EnglishWordList) && strings.HasPrefix(bip39.EnglishWordList[i], typed) {
		return bip39.EnglishWordList[i], true
	}
	return "", false
}

// Words is a fingerprint as people read it to each other: two lines of eight words, with between after the first.
func Words(f fsm.Fingerprint, between string) string {
	words := wordsOf(f[:], fingerprintWords)
	return strings.Join(words[:fingerprintWords/2], " ") + between + strings.Join(words[fingerprintWords/2:], " ")
}

// IsFingerprint reports whether somebody has given a fingerprint: all its digits, or all its words.
func IsFingerprint(given string, f fsm.Fingerprint) bool {
	if digits, ok := fsm.ParseFingerprint(given); ok {
		return digits == f
	}
	return slices.Equal(strings.Fields(strings.ToLower(strings.ReplaceAll(given, "-", " "))), wordsOf(f[:], fingerprintWords))
}
