package textfile

import (
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text is Unmarked with LF in place of CRLF. Use it where the exact text is compared or signed.
func Text(file []byte) []byte {
	return bytes.ReplaceAll(Unmarked(file), []byte("\r\n"), []byte("\n"))
}

// NewReader is Text for input that is too large to hold in memory. It does not wipe its buffers.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(transform.NewReader(r, unicode.BOMOverride(transform.Nop)), lineEnds{})
}

// lineEnds replaces CRLF by LF.
type lineEnds struct{ transform.NopResetter }

// Transform implements transform.Transformer.
func (lineEnds) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	if !atEOF && bytes.HasSuffix(src, []byte("\r")) { // its LF may come with the next read
		src, err = src[:len(src)-1], transform.ErrShortSrc
	}
	for {
		line, _, found := bytes.Cut(src[read:], []byte("\r\n"))
		n := copy(dst[written:], line)
		written, read = written+n, read+n
		switch {
		case n < len(line):
			return written, read, transform.ErrShortDst
		case !found:
			return written, read, err
		}
		read++ // skip the CR
	}
}

// EncodeLike converts UTF-8 text to the encoding of the file that begins with head, so that it can be appended to that file.
func EncodeLike(head, text []byte) []byte {
	var order unicode.Endianness
	switch {
	case bytes.HasPrefix(head, []byte(wideMark)):
		order = unicode.LittleEndian
	case bytes.HasPrefix(head, []byte(bigMark)):
		order = unicode.BigEndian
	default:
		return text
	}
	wide, _ := unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().Bytes(text) // the encoder replaces bad input, and does not fail
	return wide
}
