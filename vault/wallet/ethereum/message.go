package ethereum

import (
	"errors"
	"slices"
	"strconv"
)

// MessageDigest is what the key signs for eth_sign and personal_sign (EIP-191).
func MessageDigest(message []byte) ([32]byte, error) {
	switch n := len(message); {
	case n > MaxData:
		return [32]byte{}, invalid("message", "it has %d bytes; the limit is %d", n, MaxData)
	case n == wordSize:
		return [32]byte{}, refused("message", "it has exactly 32 bytes, and a Safe or another smart account takes that as the hash of a transfer")
	}
	return keccak([]byte("\x19Ethereum Signed Message:\n"+strconv.Itoa(len(message))), message), nil
}

// MessageSignature turns a recoverable signature into that of a plain or typed message, whose last byte is 27 or 28.
func MessageSignature(signature []byte) ([]byte, error) {
	if err := checkSignature(signature); err != nil {
		return nil, err
	}
	return append(slices.Clone(signature[:64]), 27+signature[64]), nil
}

// checkSignature also refuses the recovery ids 2 and 3, which Ethereum cannot express. They have a probability of about 2^-128.
func checkSignature(signature []byte) error {
	if len(signature) != 65 || signature[64] > 1 {
		return errors.New("the token's signature is not r, s and a parity")
	}
	return nil
}
