package solana

import (
	"crypto/sha256"
	"slices"
	"strings"

	"filippo.io/edwards25519"
	"github.com/btcsuite/btcd/address/v2/base58"
)

// address is an Ed25519 public key, or an account that is derived for a program.
type address [32]byte

const (
	base58Digits = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
	maxAddress   = 44 // characters
)

// The programs that a message can name.
var (
	systemProgram    = address{}
	tokenProgram     = address(base58.Decode("TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA"))
	token2022Program = address(base58.Decode("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb"))
	accountProgram   = address(base58.Decode("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL"))
	budgetProgram    = address(base58.Decode("ComputeBudget111111111111111111111111111111"))
	memoProgram      = address(base58.Decode("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr"))
)

// rentSysvar is an account that creating a token account once needed, and that some libraries still name.
var rentSysvar = address(base58.Decode("SysvarRent111111111111111111111111111111111"))

func isBase58(text string) bool { return strings.Trim(text, base58Digits) == "" }

// parseAddress reads the only spelling that an address has. It has no checksum.
func parseAddress(text string) (address, error) {
	if len(text) > maxAddress { // it may be a private key, which is twice as long
		return address{}, invalid("an address has at most %d characters, and this one has %d", maxAddress, len(text))
	}
	if isBase58(text) {
		if b := base58.Decode(text); len(b) == len(address{}) {
			return address(b), nil
		}
	}
	return address{}, invalid("%q is not an address, which is 32 bytes in base58", text)
}

func (a address) String() string { return base58.Encode(a[:]) }

// onCurve reports whether the address can have a private key.
func (a address) onCurve() bool {
	_, err := new(edwards25519.Point).SetBytes(a[:])
	return err == nil
}

// token is a mint, with the program that keeps its accounts.
type token struct{ program, mint address }

// account derives the associated token account of an owner. It is the first hash that is not on the curve, so it has no private key.
func (t token) account(owner address) address {
	for bump := byte(255); ; bump-- { // every second hash will do
		seeds := slices.Concat(owner[:], t.program[:], t.mint[:], []byte{bump}, accountProgram[:], []byte("ProgramDerivedAddress"))
		if hash := address(sha256.Sum256(seeds)); !hash.onCurve() {
			return hash
		}
	}
}
