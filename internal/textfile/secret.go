package textfile

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
	"unicode/utf8"
)

// Secret returns the passphrase in a file as somebody would type it: unmarked, and without line ends after it. Spaces count. It wipes file.
func Secret(file []byte) []byte {
	defer clear(file)
	return bytes.TrimRight(Unmarked(file), "\r\n")
}

// LegacySecret is Secret as release 1.0.0-rc.1 has it. Tokens and identity files are encrypted under its results, so they must never
// change. It differs from Secret in three cases: a file in big-endian UTF-16 is not decoded, nor is one of odd length, and a lone
// surrogate swallows the character after it. It wipes file.
func LegacySecret(file []byte) []byte {
	defer clear(file)
	wide, marked := bytes.CutPrefix(file, []byte(wideMark))
	if !marked || len(wide)%2 != 0 {
		return bytes.TrimRight(bytes.Clone(bytes.TrimPrefix(file, []byte(mark))), "\r\n")
	}
	text := make([]byte, 0, len(wide)/2*3) // never grows, so no part of a secret stays behind
	for ; len(wide) > 0; wide = wide[2:] {
		c := rune(binary.LittleEndian.Uint16(wide))
		if utf16.IsSurrogate(c) && len(wide) >= 4 {
			wide = wide[2:]
			c = utf16.DecodeRune(c, rune(binary.LittleEndian.Uint16(wide)))
		}
		text = utf8.AppendRune(text, c)
	}
	return bytes.TrimRight(text, "\r\n")
}

// IsAmbiguous reports whether Secret and LegacySecret find different secrets in a file.
func IsAmbiguous(file []byte) bool {
	current, legacy := Secret(bytes.Clone(file)), LegacySecret(bytes.Clone(file))
	defer clear(current)
	defer clear(legacy)
	return !bytes.Equal(current, legacy)
}

// IsBigEndian reports whether a secret begins with the byte order mark of big-endian UTF-16, which LegacySecret does not decode.
func IsBigEndian(secret []byte) bool { return bytes.HasPrefix(secret, []byte(bigMark)) }

// SecretFile returns the content of a file in which LegacySecret finds exactly this secret. The caller wipes it.
func SecretFile(secret []byte) []byte {
	file := make([]byte, 0, len(mark)+len(secret)+1) // never grows, so no part of a secret stays behind
	if bytes.HasPrefix(secret, []byte(mark)) || bytes.HasPrefix(secret, []byte(wideMark)) {
		file = append(file, mark...) // only the first mark is interpreted
	}
	return append(append(file, secret...), '\n')
}
