package hd

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"unicode"
	"unicode/utf8"

	btcaddress "github.com/btcsuite/btcd/address/v2"
	"github.com/cosmos/go-bip39"
	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	"golang.org/x/crypto/pbkdf2"
	"golang.org/x/text/unicode/norm"

	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// MaxPhrase bounds a phrase and a passphrase, in bytes. The 24 longest words need 215.
const MaxPhrase = 1024

const (
	wordBits   = 11
	seedRounds = 2048
)

// FromPhrase derives an account from an English BIP-39 phrase. It returns the account's private key in PKCS #8, which the caller wipes,
// and its stored extended key. Case and white space in the phrase do not matter. Errors never quote a word.
func FromPhrase(phrase, passphrase []byte, account Path) (pkcs8 []byte, extended string, err error) {
	seed, err := Seed(phrase, passphrase)
	if err != nil {
		return nil, "", err
	}
	defer clear(seed)
	key, chainCode, err := k256.Master(seed)
	if err != nil {
		return nil, "", fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return deriveAccount(key, chainCode, origin{master: fingerprint(key), path: account}, account)
}

// deriveAccount takes the last steps from a key to the account at an origin. It wipes the key.
func deriveAccount(key *k256.PrivateKey, chainCode [32]byte, at origin, steps Path) (pkcs8 []byte, extended string, err error) {
	a := Account{origin: at}
	for _, index := range steps {
		parent := key
		a.origin.parent = fingerprint(parent)
		key, chainCode, err = parent.Derive(chainCode, []uint32{index})
		parent.Wipe()
		if err != nil {
			return nil, "", fmt.Errorf("%w: %w", ErrInvalid, err)
		}
	}
	defer key.Wipe()
	a.chainCode = chainCode
	if a.key, err = secp256k1.ParsePubKey(key.PublicKey()); err != nil {
		return nil, "", err
	}
	scalar := key.Bytes()
	defer clear(scalar)
	pkcs8, err = PKCS8(scalar)
	return pkcs8, a.stored(), err
}

func fingerprint(key *k256.PrivateKey) [4]byte {
	return [4]byte(btcaddress.Hash160(key.CompressedPublicKey()))
}

// Seed checks an English BIP-39 phrase and returns its seed, from which every curve derives its master key. The caller wipes it.
func Seed(phrase, passphrase []byte) ([]byte, error) {
	if len(phrase) > MaxPhrase || len(passphrase) > MaxPhrase {
		return nil, fmt.Errorf("%w: a phrase and its passphrase have at most %d bytes each", ErrInvalid, MaxPhrase)
	}
	if !utf8.Valid(passphrase) { // any bytes would give some wallet, but not the one that other software shows
		return nil, fmt.Errorf("%w: the passphrase is not UTF-8", ErrInvalid)
	}
	text := textfile.Unmarked(phrase)
	defer clear(text)
	lower := bytes.ToLower(text)
	defer clear(lower)
	if err := checkLayout(lower); err != nil {
		return nil, err
	}
	words := bytes.Fields(lower)
	if err := checkWords(words); err != nil {
		return nil, err
	}
	sentence, salt := bytes.Join(words, []byte(" ")), norm.NFKD.Append([]byte("mnemonic"), passphrase...)
	defer clear(sentence)
	defer clear(salt)
	return pbkdf2.Key(sentence, salt, seedRounds, sha512.Size, sha512.New), nil
}

// checkLayout names what was copied together with the words. Counting it as words would blame their number or their spelling.
func checkLayout(phrase []byte) error {
	switch {
	case bytes.ContainsAny(phrase, "0123456789") && len(bytes.Fields(phrase)) == 1:
		return fmt.Errorf("%w: the phrase has digits and no blanks: if it is a private key or an xprv, import it as a key", ErrInvalid)
	case bytes.ContainsAny(phrase, "0123456789"):
		return fmt.Errorf("%w: the phrase has digits: if its words are numbered, remove the numbers and keep their order", ErrInvalid)
	case bytes.ContainsFunc(phrase, unicode.IsPunct):
		return fmt.Errorf("%w: the phrase has punctuation, such as commas or quotes: give only the words, with blanks between them", ErrInvalid)
	}
	return nil
}

// checkWords verifies the checksum: every three words hold 32 bits of entropy and one bit of its SHA-256.
func checkWords(words [][]byte) error {
	n := len(words)
	if n < 12 || n > 24 || n%3 != 0 {
		return fmt.Errorf("%w: a BIP-39 phrase has 12, 15, 18, 21 or 24 words, and this one has %d", ErrInvalid, n)
	}
	var bits [24 * wordBits / 8]byte
	defer clear(bits[:])
	for i, word := range words {
		number, known := bip39.ReverseWordMap[string(word)]
		if !known {
			return fmt.Errorf("%w: word %d of the phrase is not in the English BIP-39 list", ErrInvalid, i+1)
		}
		for j := range wordBits {
			bit := i*wordBits + j
			bits[bit/8] |= byte(number>>(wordBits-1-j)&1) << (7 - bit%8)
		}
	}
	size, unused := n/3*4, 8-n/3
	if sha256.Sum256(bits[:size])[0]>>unused != bits[size]>>unused {
		return fmt.Errorf("%w: the phrase's checksum is wrong: a word is mistyped or out of order, or the phrase is not BIP-39", ErrInvalid)
	}
	return nil
}
