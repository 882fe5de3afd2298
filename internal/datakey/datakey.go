// Package datakey seals records that rest on a node's disk: AES-256-GCM under keys derived from one secret. Raft's storage, the lifecycle log and the usage log use it.
//
// It does not know where the secret comes from, and keeps no state on a disk. A copy of a data directory, or a disk that was rolled back, therefore cannot repeat a nonce:
// each Key draws a salt, derives a subkey from it (HKDF-SHA-256), and lets the standard library draw each nonce. That is also the only use of GCM that FIPS 140-3 mode permits.
//
// The key of a node's logs can get a second secret, which takes over sealing. The first one goes on masking, tagging and opening.
//
// A Key is safe for concurrent use.
package datakey

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"hash"
	"log/slog"
	"sync"
	"sync/atomic"
)

const (
	// Size of a secret, in bytes.
	Size = 32
	// Overhead is what Seal adds: a sealed record is salt ‖ nonce ‖ ciphertext ‖ tag.
	Overhead = saltSize + 12 + 16

	saltSize = 12
	// markAt is where the mark begins in the salt of a subkey of the second secret, see Key.mark.
	markAt = 8
	// sealsPerSubkey is far below the 2^32 random nonces that SP 800-38D §8.3 allows under one key.
	sealsPerSubkey = 1 << 28
)

// ErrOpen reports a record that was changed or moved, or that another key has sealed. GCM cannot tell which.
var ErrOpen = errors.New("the seal does not verify")

// ErrIncomplete reports a record of a second secret that the Key lacks. It says nothing about whether the record is authentic.
var ErrIncomplete = errors.New("this log key is incomplete, because the node's key was extended when the master key became post-quantum: " +
	"export it again (conclave log-key), or recover it with a backup of the post-quantum master key (conclave help at-rest)")

// deriver holds a secret where fmt does not reach.
type deriver func(purpose string, salt []byte) []byte

func deriverOf(secret [Size]byte) deriver {
	return func(purpose string, salt []byte) []byte {
		return must(hkdf.Key(sha256.New, secret[:], salt, "conclave/v1/at-rest/"+purpose, Size))
	}
}

// Key seals and opens records.
type Key struct {
	derive      deriver
	second      atomic.Pointer[deriver]
	secondSeals atomic.Bool

	sealing atomic.Pointer[subkey]
	opening sync.Map // [saltSize]byte to *subkey; only those that have opened a record, so damaged bytes cannot fill it
	masking cipher.Block
	tagging sync.Pool // of keyed HMACs, because keying one costs more than a tag does
}

type subkey struct {
	salt  [saltSize]byte
	aead  cipher.AEAD
	seals atomic.Uint64

	ofSecond bool
}

// New makes the Key of a secret.
func New(secret [Size]byte) *Key {
	k := &Key{derive: deriverOf(secret)}
	tagging := k.derive("tag", nil)
	k.masking = must(aes.NewCipher(k.derive("mask", nil)))
	k.tagging.New = func() any { return hmac.New(sha256.New, tagging) } // sync.Pool prescribes the type
	return k
}

// Extend adds the second secret, which is the same in every call. From now on the Key opens that secret's records.
// Once seal was true, it also seals under no other secret.
func (k *Key) Extend(second [Size]byte, seal bool) {
	k.second.Store(new(deriverOf(second)))
	if seal {
		k.secondSeals.Store(true)
	}
}

// must is for constructors that fail only for a key of the wrong size.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (d deriver) subkey(salt [saltSize]byte) *subkey {
	key := d("seal", salt[:])
	defer clear(key)
	return &subkey{salt: salt, aead: must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(key))))}
}

// mark returns what ends a salt of the second secret. It lets a holder of only the first secret tell such a record from a forgery,
// without a new record format. It protects nothing. The 64 random bits that remain are enough, because 16 subkeys with one salt
// would still be within the limit of GCM.
func (k *Key) mark(salt [saltSize]byte) []byte {
	return k.derive("mark", salt[:markAt])[:saltSize-markAt]
}

func (k *Key) newSubkey(ofSecond bool) *subkey {
	var salt [saltSize]byte
	_, _ = rand.Read(salt[:]) // it never fails
	if !ofSecond {
		return k.derive.subkey(salt)
	}
	copy(salt[markAt:], k.mark(salt))
	s := k.second.Load().subkey(salt)
	s.ofSecond = true
	return s
}

// Seal appends the sealed plaintext to dst. It opens only with the same place, which says where the record belongs. Neither may overlap what is appended.
func (k *Key) Seal(dst, plaintext, place []byte) []byte {
	s := k.sealing.Load()
	if second := k.secondSeals.Load(); s == nil || s.ofSecond != second || s.seals.Add(1) >= sealsPerSubkey {
		s = k.newSubkey(second)
		k.sealing.Store(s)
	}
	return s.aead.Seal(append(dst, s.salt[:]...), nil, plaintext, place)
}

// Open appends the plaintext of a sealed record to dst. ErrIncomplete, or ErrOpen for any other bytes.
func (k *Key) Open(dst, sealed, place []byte) ([]byte, error) {
	if len(sealed) < Overhead {
		return nil, ErrOpen
	}
	salt := [saltSize]byte(sealed)
	if s, known := k.opening.Load(salt); known {
		return s.(*subkey).open(dst, sealed, place)
	}
	s := k.derive.subkey(salt)
	plaintext, err := s.open(dst, sealed, place)
	if err != nil && hmac.Equal(salt[markAt:], k.mark(salt)) { // the first secret was tried anyway: a random salt can look marked
		second := k.second.Load()
		if second == nil {
			return nil, ErrIncomplete
		}
		s = second.subkey(salt)
		plaintext, err = s.open(dst, sealed, place)
	}
	if err == nil {
		k.opening.Store(salt, s)
	}
	return plaintext, err
}

func (s *subkey) open(dst, sealed, place []byte) ([]byte, error) {
	plaintext, err := s.aead.Open(dst, nil, sealed[saltSize:], place)
	if err != nil {
		return nil, ErrOpen
	}
	return plaintext, nil
}

// Mask hides a hash in a file that has no room for a nonce and a tag: AES-CBC over its two blocks, with the position as the IV. It detects no change; the hash is
// checked by whoever uses it.
func (k *Key) Mask(position uint64, h [32]byte) [32]byte {
	binary.BigEndian.PutUint64(h[:], binary.BigEndian.Uint64(h[:])^position)
	k.masking.Encrypt(h[:16], h[:16])
	subtle.XORBytes(h[16:], h[16:], h[:16])
	k.masking.Encrypt(h[16:], h[16:])
	return h
}

// Unmask undoes Mask.
func (k *Key) Unmask(position uint64, h [32]byte) [32]byte {
	k.masking.Decrypt(h[16:], h[16:])
	subtle.XORBytes(h[16:], h[16:], h[:16])
	k.masking.Decrypt(h[:16], h[:16])
	binary.BigEndian.PutUint64(h[:], binary.BigEndian.Uint64(h[:])^position)
	return h
}

// Tag stands for a name in an index: equal names have equal tags, and nobody can confirm a guess without the key.
func (k *Key) Tag(name string) uint64 {
	mac := k.tagging.Get().(hash.Hash)
	defer k.tagging.Put(mac)
	mac.Reset()
	_, _ = mac.Write([]byte(name)) // a hash does not fail
	return binary.BigEndian.Uint64(mac.Sum(nil))
}

// String hides the key.
func (*Key) String() string { return "[redacted]" }

// GoString hides the key.
func (k *Key) GoString() string { return k.String() }

// LogValue hides the key.
func (k *Key) LogValue() slog.Value { return slog.StringValue(k.String()) }
