package objects

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
)

// Mode is KMIP's Block Cipher Mode.
type Mode uint32

// The modes of AES that objects serve.
const (
	CBC Mode = 1 // with the padding of PKCS #5
	GCM Mode = 9
)

// declaredBy reports whether the object has Cryptographic Parameters with this mode. The attribute is stored as TTLV,
// in which a Block Cipher Mode has one encoding: its tag, the type Enumeration, the length 4 and the value.
func (m Mode) declaredBy(o *fsm.Object) bool {
	item := binary.BigEndian.AppendUint32([]byte{0x42, 0x00, 0x11, 0x05, 0, 0, 0, 4}, uint32(m))
	return slices.ContainsFunc(o.Attributes, func(a fsm.Attribute) bool {
		return a.Name == "Cryptographic Parameters" && bytes.Contains(a.Value, item)
	})
}

// Sizes in GCM. A shorter tag would need limits on the number of forgeries (NIST SP 800-38D, appendix C).
const (
	usualNonce, longestNonce = 12, 64
	shortestTag, usualTag    = 12, 16
)

// ErrDecryption is the one error for every ciphertext that does not decrypt.
var ErrDecryption = fmt.Errorf("the data cannot be decrypted: %w", hsm.ErrVerify)

// Message is a plaintext or a ciphertext, with its parameters.
type Message struct {
	Mode           Mode
	Data           []byte // a GCM ciphertext ends with its tag
	IV             []byte
	AssociatedData []byte
	TagLength      uint32 // in bytes; 0: 16
}

func (m Message) usualIVSize() int {
	if m.Mode == CBC {
		return aes.BlockSize
	}
	return usualNonce
}

func (m Message) tagSize() int { return int(cmp.Or(m.TagLength, usualTag)) }

// checkMode looks only at what a client configures, and at nothing that is stored with a ciphertext.
func (m Message) checkMode() error {
	switch {
	case m.Mode != CBC && m.Mode != GCM:
		return fmt.Errorf("%w: Block Cipher Mode %d is not supported: use GCM (%d) or CBC (%d)", control.ErrInvalid, m.Mode, GCM, CBC)
	case m.Mode == CBC && (len(m.AssociatedData) > 0 || m.TagLength != 0):
		return fmt.Errorf("%w: CBC authenticates nothing, so it takes neither associated data nor a tag: use GCM", control.ErrInvalid)
	case m.tagSize() < shortestTag || m.tagSize() > usualTag:
		return fmt.Errorf("%w: a tag has %d to %d bytes, not %d", control.ErrInvalid, shortestTag, usualTag, m.TagLength)
	}
	return nil
}

func (m Message) checkIV() error {
	switch n := len(m.IV); {
	case n == m.usualIVSize():
	case m.Mode == CBC:
		return fmt.Errorf("%w: the IV of CBC has %d bytes, not %d", control.ErrInvalid, aes.BlockSize, n)
	case n < usualNonce || n > longestNonce:
		return fmt.Errorf("%w: the IV of GCM has %d to %d bytes, not %d", control.ErrInvalid, usualNonce, longestNonce, n)
	case m.tagSize() != usualTag: // crypto/cipher varies only one of the two
		return fmt.Errorf("%w: a tag of %d bytes needs an IV of %d", control.ErrInvalid, m.TagLength, usualNonce)
	}
	return nil
}

// blockCipher checks the length, because Register stores any bytes as an AES key.
func blockCipher(secret []byte) (cipher.Block, error) {
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, fmt.Errorf("%w: the object has %d bytes, and an AES key has 16, 24 or 32", guard.ErrWrongKey, len(secret))
	}
	return block, nil
}

func (m Message) gcm(block cipher.Block) (cipher.AEAD, error) {
	if len(m.IV) == usualNonce {
		return cipher.NewGCMWithTagSize(block, m.tagSize())
	}
	return cipher.NewGCMWithNonceSize(block, len(m.IV))
}

// encrypt needs a message that has passed checkMode and checkIV.
func (m Message) encrypt(secret []byte) ([]byte, error) {
	block, err := blockCipher(secret)
	if err != nil {
		return nil, err
	}
	if m.Mode == CBC {
		padding := aes.BlockSize - len(m.Data)%aes.BlockSize
		data := slices.Concat(m.Data, bytes.Repeat([]byte{byte(padding)}, padding))
		cipher.NewCBCEncrypter(block, m.IV).CryptBlocks(data, data)
		return data, nil
	}
	gcm, err := m.gcm(block)
	if err != nil {
		return nil, err
	}
	return gcm.Seal(nil, m.IV, m.Data, m.AssociatedData), nil
}

// decrypt needs a message that has passed checkMode.
func (m Message) decrypt(secret []byte) ([]byte, error) {
	block, err := blockCipher(secret)
	switch {
	case err != nil:
		return nil, err
	case m.checkIV() != nil, m.Mode == CBC && (len(m.Data) == 0 || len(m.Data)%aes.BlockSize != 0):
		return nil, ErrDecryption
	case m.Mode == CBC:
		padded := make([]byte, len(m.Data))
		cipher.NewCBCDecrypter(block, m.IV).CryptBlocks(padded, m.Data)
		return unpad(padded)
	}
	gcm, err := m.gcm(block)
	if err != nil {
		return nil, err
	}
	data, err := gcm.Open(nil, m.IV, m.Data, m.AssociatedData)
	if err != nil {
		return nil, ErrDecryption
	}
	return data, nil
}

// unpad takes the same time wherever the padding is wrong. Whether it is wrong cannot be hidden: see docs/guides/storage.md.
func unpad(padded []byte) ([]byte, error) {
	n := padded[len(padded)-1]
	good := subtle.ConstantTimeLessOrEq(1, int(n)) & subtle.ConstantTimeLessOrEq(int(n), aes.BlockSize)
	for i := 1; i <= aes.BlockSize; i++ {
		good &= subtle.ConstantTimeByteEq(padded[len(padded)-i], n) | subtle.ConstantTimeLessOrEq(int(n)+1, i)
	}
	if good != 1 {
		clear(padded)
		return nil, ErrDecryption
	}
	return padded[:len(padded)-int(n)], nil
}
