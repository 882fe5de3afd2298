package krl

import (
	"bytes"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/big"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/ssh"
)

const (
	// MaxFile bounds a KRL that a user brings, so that it fits in one request.
	MaxFile = 1 << 20
	// maxEntries bounds the memory that a list takes, because each byte of a bitmap can stand for four entries.
	maxEntries = 200_000
	// maxValue bounds a key or a key ID. An RSA key of 16,384 bits, which is OpenSSH's limit, takes a quarter of it.
	maxValue = 8 << 10
	// minRSABits is the size below which OpenSSH cannot read a key.
	minRSABits = 1024
)

// ErrNotKRL is the error for a file that does not begin with Magic.
var ErrNotKRL = errors.New("it is not an OpenSSH KRL")

var errTruncated = errors.New("it is truncated or malformed")

// Parse returns the entries of a KRL. It fails, and names the section, if any part of the file cannot be written again.
func Parse(file []byte) ([]Entry, error) {
	rest, isKRL := bytes.CutPrefix(file, []byte(Magic))
	if !isKRL {
		return nil, ErrNotKRL
	}
	const versionDateAndFlags = 3 * 8
	s := cryptobyte.String(rest)
	var format uint32
	var reserved, comment cryptobyte.String
	if !s.ReadUint32(&format) || !s.Skip(versionDateAndFlags) || !readString(&s, &reserved) || !readString(&s, &comment) {
		return nil, fmt.Errorf("the KRL's header: %w", errTruncated)
	}
	if format != formatVersion {
		return nil, fmt.Errorf("the KRL has format %d, and only format %d is known", format, formatVersion)
	}
	return ParseSections(s)
}

// ParseSections is Parse for what follows the header.
func ParseSections(sections []byte) ([]Entry, error) {
	var p parser
	for s, n := cryptobyte.String(sections), 1; !s.Empty(); n++ {
		var kind uint8
		var body cryptobyte.String
		err := errTruncated
		if s.ReadUint8(&kind) && readString(&s, &body) {
			err = p.readSection(kind, body)
		}
		if err != nil {
			return nil, fmt.Errorf("section %d of the KRL (type %d) cannot be carried over: %w", n, kind, err)
		}
	}
	return p.entries, nil
}

func readString(s, into *cryptobyte.String) bool {
	var size uint32
	return s.ReadUint32(&size) && uint64(size) <= uint64(len(*s)) && s.ReadBytes((*[]byte)(into), int(size))
}

type parser struct{ entries []Entry }

func (p *parser) add(e Entry) error {
	switch {
	case len(p.entries) == maxEntries:
		return fmt.Errorf("the list has more than %d entries", maxEntries)
	case len(e.Value) > maxValue:
		return fmt.Errorf("it has a key or key ID of more than %d bytes", maxValue)
	case (e.Kind == SHA1 && len(e.Value) != sha1.Size) || (e.Kind == SHA256 && len(e.Value) != sha256.Size):
		return fmt.Errorf("it has a fingerprint of %d bytes", len(e.Value))
	case e.Kind == KeyID && strings.Contains(e.Value, "\x00"):
		return errors.New("it has a key ID with a NUL byte")
	case (e.Kind == Serial || e.Kind == Range) && (e.First == 0 || e.First > e.Last):
		return fmt.Errorf("it has the serial numbers %d to %d, which sshd does not accept", e.First, e.Last)
	}
	p.entries = append(p.entries, e)
	return nil
}

func (p *parser) readSection(kind uint8, body cryptobyte.String) error {
	switch kind {
	case byte(Key), byte(SHA1), byte(SHA256):
		return p.readValues(Entry{Kind: Kind(kind)}, body)
	case sectionCertificates:
		return p.readCertificates(body)
	case sectionSignature:
		return errors.New("it is a signature, which would not fit the new list")
	case sectionExtension:
		return errors.New("it is an extension, whose meaning is unknown")
	}
	return errors.New("its type is unknown")
}

// readValues adds a copy of e for each string.
func (p *parser) readValues(e Entry, body cryptobyte.String) error {
	for !body.Empty() {
		var value cryptobyte.String
		if !readString(&body, &value) {
			return errTruncated
		}
		e.Value = string(value)
		if err := p.add(e); err != nil {
			return err
		}
	}
	return nil
}

func (p *parser) readCertificates(body cryptobyte.String) error {
	var key, reserved cryptobyte.String
	if !readString(&body, &key) || !readString(&body, &reserved) {
		return errTruncated
	}
	ca, err := normalCA(key)
	for err == nil && !body.Empty() {
		var kind uint8
		var subsection cryptobyte.String
		if !body.ReadUint8(&kind) || !readString(&body, &subsection) {
			return errTruncated
		}
		err = p.readSubsection(ca, kind, subsection)
	}
	return err
}

// normalCA returns the one encoding of a CA's key. sshd parses that key, unlike those that a list revokes.
func normalCA(wire []byte) (string, error) {
	if len(wire) == 0 {
		return "", nil
	}
	key, err := ssh.ParsePublicKey(wire)
	if err != nil {
		return "", fmt.Errorf("its CA's key cannot be read: %w", err)
	}
	_, unreadable := key.(*ssh.Certificate)
	if plain, is := key.(ssh.CryptoPublicKey); is {
		modular, isRSA := plain.CryptoPublicKey().(*rsa.PublicKey)
		unreadable = key.Type() == "ssh-dss" || (isRSA && modular.N.BitLen() < minRSABits)
	}
	if unreadable || len(wire) > maxValue {
		return "", fmt.Errorf("current releases of sshd cannot read its CA's key, %s %s", key.Type(), ssh.FingerprintSHA256(key))
	}
	return string(key.Marshal()), nil
}

func (p *parser) readSubsection(ca string, kind uint8, body cryptobyte.String) error {
	var first, last uint64
	switch kind {
	case byte(KeyID):
		return p.readValues(Entry{Kind: KeyID, CA: ca}, body)
	case byte(Serial):
		for body.ReadUint64(&first) {
			if err := p.add(ofRange(ca, first, first)); err != nil {
				return err
			}
		}
		if body.Empty() {
			return nil
		}
	case byte(Range):
		if body.ReadUint64(&first) && body.ReadUint64(&last) && body.Empty() {
			return p.add(ofRange(ca, first, last))
		}
	case subsectionBitmap:
		var bitmap cryptobyte.String
		if body.ReadUint64(&first) && readString(&body, &bitmap) && body.Empty() {
			return p.addBitmap(ca, first, new(big.Int).SetBytes(bitmap))
		}
	default:
		return fmt.Errorf("it has a subsection of the unknown type %#x", kind)
	}
	return errTruncated
}

// addBitmap adds a range for each run of set bits. Bit n stands for the serial number offset+n.
func (p *parser) addBitmap(ca string, offset uint64, bitmap *big.Int) error {
	size := bitmap.BitLen()
	if size > 0 && offset+uint64(size-1) < offset {
		return errors.New("it has a bitmap that goes beyond the largest serial number")
	}
	for n := 0; n < size; n++ {
		first := n
		for bitmap.Bit(n) == 1 {
			n++
		}
		if n == first {
			continue
		}
		if err := p.add(ofRange(ca, offset+uint64(first), offset+uint64(n-1))); err != nil {
			return err
		}
	}
	return nil
}
