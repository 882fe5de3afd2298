package textfile

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

const (
	mark     = "\ufeff"   // the byte order mark in UTF-8
	wideMark = "\xff\xfe" // and in UTF-16 as Windows writes it
	bigMark  = "\xfe\xff" // and in big-endian UTF-16
	begin    = "-----BEGIN"
	end      = "-----END"
)

// Unmarked returns a copy of a file in UTF-8, without a byte order mark at its start. A file without a mark is copied as it is.
func Unmarked(file []byte) []byte {
	room := len(file) // the buffer never grows, so no part of a secret stays behind
	if !utf8.Valid(file) {
		room += room/2 + 2 // two bytes of UTF-16, or a last odd one, become at most three
	}
	text, _, _ := transform.Append(unicode.BOMOverride(transform.Nop), make([]byte, 0, room), file) // it replaces bad input, and never fails
	return text
}

// WithoutSpace returns a copy of a text without its white space, such as the line breaks in base64. It builds no list of the
// words, which could take twelve times the size of the text.
func WithoutSpace(text []byte) []byte {
	joined := make([]byte, 0, len(text)) // never grows, so no part of a secret stays behind
	for word := range bytes.FieldsSeq(text) {
		joined = append(joined, word...)
	}
	return joined
}

// PEM returns all blocks of a file (RFC 7468), none if it has none. Text between blocks is ignored. A block that cannot be read is an error, and is never skipped.
func PEM(file []byte) (all []*pem.Block, err error) {
	text := Unmarked(file)
	defer clear(text)
	if hidesBlock(file, text) {
		return nil, errors.New("a part of the text is in UTF-16, or it lacks a byte order mark; save all of it as UTF-8")
	}
	if bytes.IndexByte(text, '\n') < 0 { // RFC 7468 §3 also allows CR alone as a line's end
		for n, c := range text {
			if c == '\r' {
				text[n] = '\n'
			}
		}
	}
	parts := bytes.Split(text, []byte(begin))
	if len(parts) > 1 && bytes.ContainsFunc(text, isBinary) {
		return nil, errors.New("there is binary data beside the PEM blocks; convert what is in DER, and join the files again")
	}
	if len(parts) > 1 && slices.ContainsFunc(parts, otherBegin.Match) {
		return nil, errors.New("a BEGIN line is not that of PEM, which has five hyphens on each side; copy that block again")
	}
	whole := !bytes.Contains(parts[0], []byte(end)) // an END too many is of a block that has lost its BEGIN
	for _, part := range parts[1:] {
		block := decode(part)
		if whole = whole && block != nil; !whole {
			break
		}
		all, whole = append(all, block), bytes.Count(part, []byte(end)) == 1
	}
	if whole {
		return all, nil
	}
	wipe(all)
	return nil, fmt.Errorf("PEM block %d is damaged or cut off; copy it again, with its BEGIN and END lines", len(all)+1)
}

// hidesBlock reports whether a file has a BEGIN line that its text lacks, because that part is not in the encoding that the file's
// start announces. Without its zero bytes, such a line is the same in every encoding.
func hidesBlock(file, text []byte) bool {
	narrow := bytes.ReplaceAll(file, []byte{0}, nil)
	defer clear(narrow)
	return bytes.Count(narrow, []byte(begin)) > bytes.Count(text, []byte(begin))
}

// otherBegin finds the first line of RFC 4716, and one whose hyphens a mail program has changed.
var otherBegin = lazyregexp.New(`BEGIN [A-Z0-9 ]*(KEY|CERTIFICATE|CONCLAVE)`)

// isBinary: every key and certificate in DER has such bytes, which are its tags, and no text has.
func isBinary(c rune) bool { return c > 0 && c < '\a' }

// decode reads what follows one "-----BEGIN"; nil if that is no block.
func decode(part []byte) *pem.Block {
	text := append(make([]byte, 0, len(begin)+len(part)+1), begin...)
	for line := range bytes.Lines(part) {
		if len(text) > len(begin) {
			line = bytes.TrimLeft(line, " \t")
		}
		text = append(text, bytes.TrimSuffix(line, []byte(mark))...) // that of the next file, after cat
	}
	defer clear(text)
	block, _ := pem.Decode(text)
	return block
}

// One returns the block of a file that must have exactly one.
func One(file []byte) (*pem.Block, error) {
	all, err := PEM(file)
	if err != nil {
		return nil, err
	}
	if len(all) != 1 {
		wipe(all)
		return nil, fmt.Errorf("there are %d PEM blocks, and one is needed", len(all))
	}
	return all[0], nil
}

func wipe(all []*pem.Block) {
	for _, block := range all {
		clear(block.Bytes)
	}
}

// Certificates returns the certificates of a file, at least one: PEM, DER, or a container without a passphrase. Blocks that hold no
// certificate are ignored.
func Certificates(file []byte) (all []*x509.Certificate, err error) {
	if all, err := x509.ParseCertificates(bytes.Clone(file)); err == nil && len(all) > 0 {
		return all, nil
	}
	blocks, err := certificateSources(file)
	if err != nil {
		return nil, err
	}
	for _, block := range blocks {
		if strings.HasSuffix(block.Type, " CERTIFICATE") {
			return nil, fmt.Errorf("a PEM block %.40q is not supported; convert it to a plain certificate with openssl x509", block.Type)
		}
		if block.Type != "CERTIFICATE" {
			clear(block.Bytes)
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d cannot be read: %w", len(all)+1, err)
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return nil, Missing("PEM certificate", file, "; certificates are read from PEM, DER, PKCS #7 and PKCS #12")
	}
	return all, nil
}

// certificateSources returns the blocks of a file, with its containers opened. A private key in PEM stays closed, because the certificates
// beside it need no passphrase.
func certificateSources(file []byte) (all []*pem.Block, err error) {
	blocks, err := PEM(file)
	if err != nil && !startsLike(file, startPKCS7) { // which may have PEM as its content
		return nil, err
	}
	others := slices.DeleteFunc(slices.Clone(blocks), func(b *pem.Block) bool { return strings.HasSuffix(b.Type, "PRIVATE KEY") })
	if len(blocks) > 0 {
		file = encode(others)
		wipe(blocks)
	}
	if all, _, err = unpack(file, nil); err != nil {
		wipe(all)
		return nil, err
	}
	return all, nil
}

// OneWithChain returns an error unless each certificate is followed by its issuer, as in a server's file. Only then is it clear that the first is meant.
// It compares names, and verifies nothing.
func OneWithChain(all []*x509.Certificate) error {
	for n := 1; n < len(all); n++ {
		if !all[n].IsCA || !bytes.Equal(all[n].RawSubject, all[n-1].RawIssuer) {
			return fmt.Errorf("certificate %d (%.200q) has not issued the one before it; give certificates one at a time, each alone or before its chain", n+1, all[n].Subject)
		}
	}
	return nil
}
