package ceremony

import (
	"crypto"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/mlkem"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/btcsuite/btcd/address/v2/bech32"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// This file derives the post-quantum keys of nodes and custodians. Each key is derived from a symmetric seed. It must never be derived from
// an elliptic-curve private key or from a key agreement, because an attacker who can compute discrete logarithms learns both.

// hybridExchange pairs a node's classical key-exchange key with its ML-KEM key. When OpenAtNode is given this pair, it accepts only
// ciphertexts that were encrypted to both keys.
type hybridExchange struct {
	hsm.Redacted
	ecdh.KeyExchanger
	mlkem crypto.Decapsulator
}

// Exchange returns the private key with which a node decrypts the secrets that are sent to it. postQuantum says whether the master key is
// post-quantum. If so, the result combines the node's P-256 key with an ML-KEM key. The ML-KEM key is derived from a seed, which the token
// generates on first use, and is in host memory while it is used. The P-256 key always stays in the token.
func Exchange(t hsm.Token, postQuantum bool) (ecdh.KeyExchanger, error) {
	if !postQuantum {
		return t.Exchange(), nil
	}
	key, err := mlkemKey(t)
	if err != nil {
		return nil, err
	}
	return hybridExchange{KeyExchanger: t.Exchange(), mlkem: key}, nil
}

func mlkemKey(t hsm.Token) (*mlkem.DecapsulationKey768, error) {
	const domain = "conclave/v1/ceremony/node-mlkem"
	if err := t.MakeSeed(false); err != nil {
		return nil, fmt.Errorf("the node's post-quantum key: %w", err)
	}
	secret, err := t.FromSeed(domain)
	if err != nil {
		return nil, fmt.Errorf("the node's post-quantum key: %w", err)
	}
	defer clear(secret)
	seed, err := hkdf.Key(sha256.New, secret, nil, domain, mlkem.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("the node's post-quantum key: %w", err)
	}
	defer clear(seed)
	return mlkem.NewDecapsulationKey768(seed)
}

// HybridKeyOf returns a node's public ML-KEM key, signed with the node's identity key. t must be that node's token.
func HybridKeyOf(t hsm.Token, self fsm.RosterNode) (h fsm.HybridKey, err error) {
	key, err := mlkemKey(t)
	if err != nil {
		return h, err
	}
	h.Key = key.EncapsulationKey().Bytes()
	digest := sha256.Sum256(fsm.HybridKeyMessage(self, h.Key))
	if h.Signature, err = t.Identity().Sign(rand.Reader, digest[:], crypto.SHA256); err != nil {
		return h, fmt.Errorf("signing the node's post-quantum key: %w", err)
	}
	return h, nil
}

// NodeKey returns the public key to pass to SealToNode when encrypting for node n. postQuantum says whether the master key is
// post-quantum. If so, h must be an ML-KEM key that n has signed. Without such a key NodeKey fails with ErrSeal, and never falls
// back to the classical key.
func NodeKey(n fsm.RosterNode, h fsm.HybridKey, postQuantum bool) ([]byte, error) {
	switch {
	case !postQuantum:
		return n.ExchangeKey, nil
	case !h.SignedBy(n):
		return nil, fmt.Errorf("%w: the master key is post-quantum, and there is no post-quantum key that node %s has signed", ErrSeal, n.ID)
	}
	return slices.Concat(h.Key, n.ExchangeKey), nil
}

// hybridIdentity derives the custodian's post-quantum age key from the seed of their signing key, so that identity files and their paper
// copies need no additional secret. An attacker who can compute discrete logarithms does not learn the seed, but only the signing key's
// scalar, which is a hash of the seed.
func (i *Identity) hybridIdentity() (*age.HybridIdentity, error) {
	signing := i.keys.sign.Seed()
	defer clear(signing)
	seed, err := hkdf.Key(sha512.New384, signing, nil, "conclave/v1/ceremony/custodian-hybrid", 32)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	defer clear(seed)
	text, err1 := bech32.EncodeFromBase256("age-secret-key-pq-", seed)
	key, err2 := age.ParseHybridIdentity(strings.ToUpper(text))
	// The two errors are not wrapped, because their text may quote the private key.
	if err1 != nil || err2 != nil {
		return nil, fmt.Errorf("%w: the post-quantum key of %s cannot be derived", ErrIdentity, i.name)
	}
	return key, nil
}

// HybridRecipient returns the custodian's post-quantum age recipient (age1pq…). It fails with ErrIdentity.
func (i *Identity) HybridRecipient() (string, error) {
	key, err := i.hybridIdentity()
	if err != nil {
		return "", err
	}
	return key.Recipient().String(), nil
}

// CheckRecipient fails with ErrIdentity unless recipient is a well-formed post-quantum age recipient.
func CheckRecipient(recipient string) error {
	if _, err := age.ParseHybridRecipient(recipient); err != nil {
		return fmt.Errorf("%w: the recipient is not a post-quantum age recipient (age1pq…)", ErrIdentity)
	}
	return nil
}
