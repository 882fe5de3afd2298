package soft

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"errors"
	"fmt"
	"hash"
	"sync"

	"github.com/conclave-vault/conclave/hsm"
)

// wiper is the material of a working copy, whatever it can be used for.
type wiper interface {
	wipe()
	// memory returns what the key computes with, so that damage to it can be found.
	memory() memory
}

// What a working copy's material can do; each kind of key is one of them.
type (
	// signer signs; its input was validated for its algorithm.
	signer interface {
		wiper
		sign(hsm.SignInput) ([]byte, error)
	}
	// opener decrypts.
	opener interface {
		wiper
		decrypt(ciphertext, aad []byte) ([]byte, error)
	}
	// agreer agrees with the peer whose SubjectPublicKeyInfo it is given.
	agreer interface {
		wiper
		agree(peer []byte) ([]byte, error)
	}
	decapsulator interface {
		wiper
		decapsulate(ciphertext []byte) ([]byte, error)
	}
)

// cipherKey encrypts. Its key schedule cannot be overwritten from outside crypto/aes: wipe drops it for the collector.
type cipherKey struct {
	aead   cipher.AEAD
	second cipher.AEAD // expanded separately from the same key; it decrypts each ciphertext before that leaves
	key    []byte      // a slot of the region, for deriving keys
	region *region
}

func openCipher(_ hsm.Algorithm, material, _ []byte, r *region) (wiper, error) {
	aead, err1 := newGCM(material)
	second, err2 := newGCM(material)
	if err := errors.Join(err1, err2); err != nil {
		return nil, fmt.Errorf("opening a cipher key: %w", err)
	}
	return &cipherKey{aead: aead, second: second, key: r.hold(material), region: r}, nil
}

// newGCM is AES-GCM with nonces of 12 bytes that the implementation draws and puts in front, so that no caller can repeat one, and
// which passes FIPS 140-3 (SP 800-38D §8.2.2).
func newGCM(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func (c *cipherKey) wipe() {
	c.region.give(c.key)
	c.aead, c.second, c.key = nil, nil, nil
}

// memory leaves out the second schedule, because damage to it can only withhold a ciphertext.
func (c *cipherKey) memory() memory { return memoryOf(c.aead, c.key) }

func (c *cipherKey) encrypt(plaintext, aad []byte) ([]byte, error) {
	if err := hsm.ValidatePlaintext(plaintext, aad); err != nil {
		return nil, err
	}
	sealed := c.aead.Seal(nil, nil, plaintext, aad)
	if err := checkDecrypts(c.second, nil, sealed, plaintext, aad); err != nil {
		return nil, err
	}
	return sealed, nil
}

// scratch holds zeroed buffers for checkDecrypts. Allocating one for a large message would cost more than decrypting it.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// checkDecrypts compares the plaintext too, because GCM's tag would also fit a ciphertext that was computed wrongly.
func checkDecrypts(aead cipher.AEAD, nonce, sealed, plaintext, aad []byte) error {
	buffer, _ := scratch.Get().(*[]byte)
	defer scratch.Put(buffer)
	opened, err := aead.Open((*buffer)[:0], nonce, sealed, aad)
	if err != nil {
		return hsm.ErrCiphertext
	}
	defer clear(opened)
	*buffer = opened
	if !bytes.Equal(opened, plaintext) { // its time depends only on where a fault is
		return hsm.ErrCiphertext
	}
	return nil
}

func (c *cipherKey) decrypt(ciphertext, aad []byte) ([]byte, error) {
	// What encrypt would not have made does not verify.
	if len(ciphertext) > hsm.MaxMessage+c.aead.Overhead() || len(aad) > hsm.MaxAAD {
		return nil, hsm.ErrVerify
	}
	plaintext, err := c.aead.Open(nil, nil, ciphertext, aad)
	if err != nil {
		return nil, hsm.ErrVerify
	}
	return plaintext, nil
}

// macKey computes HMAC. Its key is a slot of the region.
type macKey struct {
	key    []byte
	hash   func() hash.Hash
	region *region
}

func openMAC(hash func() hash.Hash) func(hsm.Algorithm, []byte, []byte, *region) (wiper, error) {
	return func(_ hsm.Algorithm, material, _ []byte, r *region) (wiper, error) {
		return &macKey{key: r.keep(material), hash: hash, region: r}, nil
	}
}

func (m *macKey) wipe() {
	m.region.give(m.key)
	m.key = nil
}

func (m *macKey) memory() memory { return memory{m.key} }

func (m *macKey) mac(message []byte) ([]byte, error) {
	if err := hsm.ValidateMessage(message); err != nil {
		return nil, err
	}
	h := hmac.New(m.hash, m.key)
	h.Write(message)
	return h.Sum(nil), nil
}

func (m *macKey) verify(message, mac []byte) error {
	want, err := m.mac(message)
	if err != nil || !hmac.Equal(want, mac) {
		return hsm.ErrVerify // too large a message has no MAC of this key
	}
	return nil
}
