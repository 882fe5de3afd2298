package textfile_test

import (
	"bytes"
	"encoding/binary"
	"encoding/pem"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/conclave-vault/conclave/internal/textfile"
)

const (
	one = "-----BEGIN A-----\nb25l\n-----END A-----\n"
	two = "-----BEGIN B-----\ndHdv\n-----END B-----\n"
)

func wide(text string) string {
	var file []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		file = binary.LittleEndian.AppendUint16(file, unit)
	}
	return string(file)
}

func bigEndian(text string) string {
	var file []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		file = binary.BigEndian.AppendUint16(file, unit)
	}
	return string(file)
}

var saved = map[string]string{
	"plain":                 one + two,
	"a mark":                "\ufeff" + one + two,
	"two marked files":      "\ufeff" + one + "\ufeff" + two,
	"no line's end between": strings.TrimSpace(one) + two,
	"nor before a mark":     strings.TrimSpace(one) + "\ufeff" + two,
	"Windows' line ends":    strings.ReplaceAll(one+two, "\n", "\r\n"),
	"CR alone":              strings.ReplaceAll(one+two, "\n", "\r"),
	"UTF-16":                wide(strings.ReplaceAll(one+two, "\n", "\r\n")),
	"indented":              "  " + strings.ReplaceAll(one, "\n", "\n\t ") + two,
	"in a letter":           "Dear Ada,\n" + one + "and also\n" + two + "Bob",
}

func TestEveryFormHasTheSameBlocks(t *testing.T) {
	for name, file := range saved {
		blocks, err := textfile.PEM([]byte(file))
		var got []byte
		for _, block := range blocks {
			got = append(got, pem.EncodeToMemory(block)...)
		}
		if err != nil || string(got) != one+two {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// TestNoBlockIsSkipped: whichever byte of a block is changed or lost, the file is refused or has both blocks still.
func TestNoBlockIsSkipped(t *testing.T) {
	const file = one + two
	for at := range len(file) {
		for _, instead := range []string{"", "!", " ", "\n"} {
			changed := file[:at] + instead + file[at+1:]
			if blocks, err := textfile.PEM([]byte(changed)); err == nil && len(blocks) != 2 {
				t.Errorf("%q has %d blocks", changed, len(blocks))
			}
		}
	}
	for file, want := range map[string]string{one[11:] + two: "block 1", one + two[11:]: "block 2", "\x30\x03\x02\x01\x00" + one: "binary", "—BEGIN PUBLIC KEY—\nb25l\n—END PUBLIC KEY—\n" + two: "hyphens",
		one + two[:22]: "block 2", "": "0 PEM blocks", one + two: "2 PEM blocks",
		one + wide(two): "UTF-16", wide(one) + two: "UTF-16", wide(one) + two + "\n": "UTF-16",
		wide(one)[2:]: "UTF-16", bigEndian(one)[2:]: "UTF-16", wide(one) + bigEndian(two): "UTF-16"} {
		if _, err := textfile.One([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", file, err, want)
		}
	}
}

func TestASecretIsWhatOneWouldType(t *testing.T) {
	const words = " grüne 🦉 "
	for _, text := range []string{words, words + "\n\n", "\ufeff" + words + "\r\n", wide(words + "\r\n"), bigEndian(words + "\r\n")} {
		file := []byte(text)
		if got := textfile.Secret(file); string(got) != words || len(bytes.Trim(file, "\x00")) > 0 {
			t.Errorf("%q is read as %q, and %q stays", text, got, file)
		}
	}
}

func TestEverySecretCanBePutInAFile(t *testing.T) {
	for _, secret := range []string{"words", "\ufeffwords", wide("words"), wide("words") + "!", bigEndian("words"), "\x00\x80\xf6"} {
		if got := textfile.LegacySecret(textfile.SecretFile([]byte(secret))); string(got) != secret {
			t.Errorf("%q is read back as %q", secret, got)
		}
		if got := textfile.Secret([]byte("\ufeff" + secret)); string(got) != secret {
			t.Errorf("after the mark of UTF-8, %q is read as %q", secret, got)
		}
	}
}

func TestDecodingLeavesNoSecondCopy(t *testing.T) {
	small, large := []byte(wide("日")+"!"), []byte(wide(strings.Repeat("日", 5000))+"!")
	allocations := func(file []byte) float64 { return testing.AllocsPerRun(1, func() { textfile.Unmarked(file) }) }
	if got, want := allocations(large), allocations(small); got != want {
		t.Errorf("the buffer has grown: %v allocations, want %v", got, want)
	}
}

// FuzzPEMLosesNothing: a file that is taken has no block fewer than the standard library finds.
func FuzzPEMLosesNothing(f *testing.F) {
	for _, file := range saved {
		f.Add([]byte(file))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		_, _ = textfile.Certificates(file)
		blocks, err := textfile.PEM(file)
		found := 0
		for block, rest := pem.Decode(textfile.Unmarked(file)); block != nil; block, rest = pem.Decode(rest) {
			found++
		}
		if err == nil && len(blocks) < found {
			t.Errorf("%d blocks of %d", len(blocks), found)
		}
	})
}
