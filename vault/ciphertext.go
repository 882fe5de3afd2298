package vault

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
)

// A ciphertext is: format (1 byte) ‖ key id (16 bytes) ‖ version (4 bytes) ‖ nonce ‖ AES-256-GCM ciphertext ‖ tag. The header
// is part of the associated data, so it cannot be exchanged; a key recreated under an old name has another id.
const (
	ciphertextFormat = 1 // the nonce has hsm.NonceSize bytes
	longNonceFormat  = 2 // the nonce has hsm.LongNonceSize bytes; since feature level 2
	headerSize       = 1 + 16 + 4
	minOverhead      = headerSize + hsm.NonceSize + hsm.TagSize
	maxOverhead      = headerSize + hsm.LongNonceSize + hsm.TagSize
)

// Limits of an encryption context.
const (
	maxContextPairs = 32
	maxContextBytes = 4096
)

// ourData begins the associated data of every ciphertext that has a header.
const ourData = "conclave/v1/ciphertext"

// Bare is AES-GCM as other programs have it: nonce ‖ ciphertext ‖ tag, with the caller's associated data. It names neither key nor version.
type Bare struct{ AssociatedData []byte }

func (b *Bare) data() *[]byte {
	if b == nil {
		return nil
	}
	return &b.AssociatedData
}

// validate keeps the two forms apart: else a caller could write a header and a context himself, and grants would not see that context.
func (b *Bare) validate(bound Context) error {
	switch {
	case b == nil:
		return bound.validate()
	case len(bound) != 0:
		return fmt.Errorf("%w: a bare ciphertext has associated data, and no context", control.ErrInvalid)
	case len(b.AssociatedData) > hsm.MaxAAD:
		return fmt.Errorf("%w: %d bytes of associated data, at most %d", control.ErrInvalid, len(b.AssociatedData), hsm.MaxAAD)
	case bytes.HasPrefix(b.AssociatedData, []byte(ourData)):
		return fmt.Errorf("%w: associated data must not begin with %q", control.ErrInvalid, ourData)
	}
	return nil
}

// Plaintext is what Encrypt takes.
type Plaintext struct {
	Bytes   []byte
	Context Context
	Bare    *Bare       // nil: the ciphertext gets a header
	Version fsm.Version // 0: the primary one
}

func (p Plaintext) validate() error {
	if err := limited(p.Bytes, "plaintext"); err != nil {
		return err
	}
	return p.Bare.validate(p.Context)
}

// Ciphertext is what Decrypt takes.
type Ciphertext struct {
	Bytes   []byte
	Context Context
	Bare    *Bare // nil: it has a header
	// Version that made it, where no header says so. With 0, a bare ciphertext uses the primary version, and a
	// decryption key tries every version whose state allows it.
	Version fsm.Version
	Reason  string // where a class asks for one

	text bool // it came in Vault's text form; see recognise
}

func (c Ciphertext) validate() error {
	if len(c.Bytes) > MaxData+maxOverhead {
		return fmt.Errorf("%w: a ciphertext of %d bytes, at most %d", control.ErrInvalid, len(c.Bytes), MaxData+maxOverhead)
	}
	return c.Bare.validate(c.Context)
}

func (c Ciphertext) input() *guard.Input {
	return &guard.Input{Data: c.Bytes, Context: c.Context, Bare: c.Bare.data()}
}

var errHeader = errors.New("the input is not a Conclave ciphertext")

type header struct {
	key       uuid.UUID
	version   fsm.Version
	longNonce bool
}

func newHeader(id fsm.KeyID, v fsm.Version) (header, error) {
	u, err := uuid.Parse(string(id))
	return header{key: u, version: v}, err
}

func (h header) encode() []byte { return h.appendTo(make([]byte, 0, headerSize)) }

func (h header) appendTo(b []byte) []byte {
	format := byte(ciphertextFormat)
	if h.longNonce {
		format = longNonceFormat
	}
	return binary.BigEndian.AppendUint32(append(append(b, format), h.key[:]...), uint32(h.version))
}

func (h header) names(id fsm.KeyID) bool { return h.key.String() == string(id) }

// parseHeader is total. Version 0 never occurs in a ciphertext.
func parseHeader(b []byte) (header, []byte, error) {
	if len(b) < minOverhead || (b[0] != ciphertextFormat && b[0] != longNonceFormat) {
		return header{}, nil, errHeader
	}
	h := header{key: uuid.UUID(b[1:17]), version: fsm.Version(binary.BigEndian.Uint32(b[17:headerSize]))}
	h.longNonce = b[0] == longNonceFormat
	if h.version == 0 || (h.longNonce && len(b) < maxOverhead) {
		return header{}, nil, errHeader
	}
	return h, b[headerSize:], nil
}

// checkFormat reports a ciphertext that a newer release made with the given key. Almost any text begins with a byte above
// longNonceFormat, so only the key id tells the two apart: every later format keeps it in its place.
func checkFormat(b []byte, id fsm.KeyID) error {
	if len(b) < headerSize || !(header{key: uuid.UUID(b[1:17])}).names(id) {
		return nil
	}
	return release.Check(control.ErrNotVerified, "the ciphertext has format", b[0], longNonceFormat)
}

// aad is the associated data: the header, then the context's pairs sorted by name, each string length-prefixed.
func (h header) aad(c Context) []byte {
	b := h.appendTo(append(make([]byte, 0, len(ourData)+headerSize+4), ourData...))
	b = binary.BigEndian.AppendUint32(b, uint32(len(c)))
	names := make([]string, 0, maxContextPairs)
	for name := range c {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		for _, s := range []string{name, c[name]} {
			b = binary.BigEndian.AppendUint32(b, uint32(len(s)))
			b = append(b, s...)
		}
	}
	return b
}

func (c Context) validate() error {
	if len(c) > maxContextPairs {
		return fmt.Errorf("%w: a context of %d pairs, at most %d", control.ErrInvalid, len(c), maxContextPairs)
	}
	size := 0
	for name, value := range c {
		if name == "" {
			return fmt.Errorf("%w: a context pair without a name", control.ErrInvalid)
		}
		size += len(name) + len(value)
	}
	if size > maxContextBytes {
		return fmt.Errorf("%w: a context of %d bytes, at most %d", control.ErrInvalid, size, maxContextBytes)
	}
	return nil
}
