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
	"github.com/btcsuite/btcd/btcutil/bech32"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// This file derives the post-quantum keys of nodes and custodians. Each key derives from a symmetric seed, and
// never from a curve's private key or from a key agreement, because a discrete logarithm would reveal both.

// hybridExchange is a node's exchange key together with its ML-KEM key. OpenAtNode opens only hybrid ciphertexts with it.
type hybridExchange struct {
	hsm.Redacted
	ecdh.KeyExchanger
	mlkem crypto.Decapsulator
}

// Exchange returns the key with which a node decrypts what is sent to it for a classical or a post-quantum master
// key. In the post-quantum case, the token first generates its seed if it has none, and the ML-KEM key is in host
// memory while it is used. The P-256 key stays in the token.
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

// HybridKeyOf returns the public ML-KEM key of the node that has the token, signed with its identity key.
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

// NodeKey returns the key for SealToNode that fits a classical or a post-quantum master key. In the post-quantum
// case it never falls back to the classical key, but fails with ErrSeal.
func NodeKey(n fsm.RosterNode, h fsm.HybridKey, postQuantum bool) ([]byte, error) {
	switch {
	case !postQuantum:
		return n.ExchangeKey, nil
	case !h.SignedBy(n):
		return nil, fmt.Errorf("%w: the master key is post-quantum, and there is no post-quantum key that node %s has signed", ErrSeal, n.ID)
	}
	return slices.Concat(h.Key, n.ExchangeKey), nil
}

// hybridIdentity derives the custodian's post-quantum age key from their signing seed, so that identity files and papers hold nothing
// new. A discrete logarithm reveals the signing key's scalar, which is a hash of that seed.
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
	if err1 != nil || err2 != nil { // the causes may quote the key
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
