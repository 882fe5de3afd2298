// Package strength refuses PINs and passphrases that would be guessed, when they are chosen. What was chosen before always opens.
//
// It reads a secret as whoever guesses it would: in pieces. A common word is worth two points, whatever its capitals are and whichever of its
// letters are digits; a row of keys, a sequence, a year or a repetition is worth one, as any single character is. That is coarse on purpose,
// and leaves no copy of the secret. Ports of zxcvbn leave copies, and their tables take up to a tenth of a second of every start of the program.
package strength

import (
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Rule says beforehand what Check accepts.
var Rule = fmt.Sprintf("%d characters or more that are hard to guess, such as four words", minCharacters)

const (
	minCharacters = 12
	// minPoints is four words, or eight characters that follow from nothing: some 48 bits, behind a derivation that is slow.
	minPoints = 8
	// maxExamined characters decide. What they are worth, more do not lower.
	maxExamined = 64
)

// ErrWeak: a secret is too easy to guess.
var ErrWeak = errors.New("too easy to guess")

// Check refuses a secret that is too short or too common. what names it in the error, which never shows it. ErrWeak.
func Check(what string, secret []byte) error {
	const advice = "use four or more words that are unrelated, or generate it with a password manager"
	if n := utf8.RuneCount(secret); n < minCharacters {
		return fmt.Errorf("%s is %w: it has %d characters, and needs %d or more; %s", what, ErrWeak, n, minCharacters, advice)
	}
	if points(secret) < minPoints {
		return fmt.Errorf("%s is %w: it is made of common words, names, years, keyboard patterns or repetitions; %s", what, ErrWeak, advice)
	}
	return nil
}

// points is the least that a secret can be worth, also to who guesses that each character was typed twice (112233), or that two rows were woven into one (q1w2e3).
func points(secret []byte) int {
	text, once := make([]rune, 0, maxExamined), make([]rune, 0, maxExamined) // they never grow, which would leave a copy
	woven := [2][]rune{make([]rune, 0, maxExamined), make([]rune, 0, maxExamined)}
	defer func() {
		for _, t := range [][]rune{text, once, woven[0], woven[1]} {
			clear(t)
		}
	}()
	for len(secret) > 0 && len(text) < maxExamined {
		r, size := utf8.DecodeRune(secret)
		r, secret = unicode.ToLower(r), secret[size:]
		if len(text) == 0 || text[len(text)-1] != r {
			once = append(once, r)
		}
		woven[len(text)%2] = append(woven[len(text)%2], r)
		text = append(text, r)
	}
	return min(worth(text), worth(once)+1, worth(woven[0])+worth(woven[1])+1)
}

// worth is the least that the pieces of a text can be worth together.
func worth(text []rune) int {
	folded := make([]byte, 0, maxExamined)
	defer func() { clear(folded) }()
	for _, r := range text {
		folded = append(folded, fold(r))
	}
	least := make([]int, len(text)+1) // of the characters before a place
	for end := 1; end <= len(text); end++ {
		least[end] = least[end-1] + 1
		if r := text[end-1]; !unicode.IsLetter(r) && !unicode.IsDigit(r) && slices.Contains(text[:end-1], r) {
			least[end]-- // it stands between words, as before
		}
		for from := range end {
			if commonWords()[string(folded[from:end])] { // no copy: the compiler sees that the map keeps nothing
				least[end] = min(least[end], least[from]+2)
			}
			if follows(text[:from], text[from:end]) {
				least[end] = min(least[end], least[from]+1)
			}
		}
	}
	return least[len(text)]
}

// rows of keys on the keyboards of several countries, and columns.
var rows = []string{
	"1234567890", "qwertyuiop", "asdfghjkl", "zxcvbnm", "qwertzuiop", "yxcvbnm", "azertyuiop", "qsdfghjklm", "wxcvbn",
	"1qaz", "2wsx", "3edc", "4rfv", "5tgb", "6yhn", "7ujm", "!@#$%^&*()_+",
}

// follows reports whether the characters of a piece follow from each other or from what was before.
func follows(before, piece []rune) bool {
	if len(piece) < 3 {
		return false
	}
	step, steady := piece[1]-piece[0], true
	for i := 1; i < len(piece); i++ {
		steady = steady && piece[i]-piece[i-1] == step
	}
	if steady && -1 <= step && step <= 1 {
		return true
	}
	for from := 0; from+len(piece) <= len(before); from++ {
		if slices.Equal(before[from:from+len(piece)], piece) {
			return true
		}
	}
	digit := func(r rune) bool { return '0' <= r && r <= '9' }
	if len(piece) == 4 && digit(piece[2]) && digit(piece[3]) && (piece[0] == '1' && piece[1] == '9' || piece[0] == '2' && piece[1] == '0') {
		return true // a year
	}
	return slices.ContainsFunc(rows, func(row string) bool { return lies(row, piece) })
}

// lies reports whether a piece is a part of a row, from the left or from the right.
func lies(row string, piece []rune) bool {
	at := strings.IndexRune(row, piece[0])
	if at < 0 {
		return false
	}
	right, left := true, true
	for i, r := range piece {
		right = right && at+i < len(row) && rune(row[at+i]) == r
		left = left && at-i >= 0 && rune(row[at-i]) == r
	}
	return right || left
}

// fold takes the digits and signs that people write for letters as the letters. What is no letter of English, and no such sign, is 0.
func fold(r rune) byte {
	if i := strings.IndexRune("0134@5$7!i|", r); i >= 0 {
		return "oleaasstlll"[i]
	}
	if r < unicode.MaxASCII {
		return byte(r)
	}
	return 0
}

//go:embed words.txt
var wordList string

// commonWords are those of words.txt, folded.
var commonWords = sync.OnceValue(func() map[string]bool {
	words := map[string]bool{}
	for line := range strings.Lines(wordList) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		for word := range strings.FieldsSeq(line) {
			words[string(foldWord(word))] = true
		}
	}
	return words
})

func foldWord(word string) []byte {
	b := make([]byte, 0, len(word))
	for _, r := range word {
		b = append(b, fold(r))
	}
	return b
}
