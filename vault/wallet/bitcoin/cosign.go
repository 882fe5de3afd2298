package bitcoin

import (
	"bytes"
	"slices"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcec/v2/ecdsa"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"

	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// sharedInput is what a multisig input needs beside the wallet's own key. All of it is derived from the policy.
type sharedInput struct {
	script    []byte
	keys      [][]byte // in the script's order
	threshold int
}

func (p *policy) input(s section, path hd.Path) (*sharedInput, error) {
	script, keys, err := p.script(path)
	if err != nil {
		return nil, invalid(s.name, "%v", err)
	}
	if claimed, found := s.get(inWitnessScript); found && !bytes.Equal(claimed, script) {
		return nil, invalid(s.name, "its witness script is not that of the coin which it spends")
	}
	return &sharedInput{script, keys, p.threshold}, nil
}

// partialSignature returns that of a public key; nil if the section has none.
func (s section) partialSignature(key []byte) []byte {
	for _, e := range s.entries {
		if e.key[0] == inPartialSignature && bytes.Equal(e.key[1:], key) {
			return e.value
		}
	}
	return nil
}

// checkOthers refuses another signer's signature that no node would relay. Otherwise the wallet would count a payment, and return a
// transaction that only looks finished.
func (in *sharedInput) checkOthers(s section, own, digest []byte) error {
	for _, key := range in.keys {
		if signature := s.partialSignature(key); signature != nil && !bytes.Equal(key, own) && !verifies(key, signature, digest) {
			return invalid(s.name, "the signature of the key %x is not a valid SIGHASH_ALL signature of this transaction", key)
		}
	}
	return nil
}

func verifies(key, signature, digest []byte) bool {
	der, signsAll := bytes.CutSuffix(signature, []byte{byte(txscript.SigHashAll)})
	parsed, err := ecdsa.ParseDERSignature(der)
	if !signsAll || err != nil || !bytes.Equal(parsed.Serialize(), der) { // Serialize writes the low s that nodes demand
		return false
	}
	public, err := btcec.ParsePubKey(key)
	return err == nil && parsed.Verify(digest, public)
}

// complete adds the script to a signed section that lacks it. It also returns the witness, or nil while signatures are missing.
func (in *sharedInput) complete(s section) (section, wire.TxWitness) {
	if _, found := s.get(inWitnessScript); !found {
		s = s.with(entry{[]byte{inWitnessScript}, in.script})
	}
	var signatures [][]byte
	for _, key := range in.keys {
		if signature := s.partialSignature(key); signature != nil {
			signatures = append(signatures, signature)
		}
	}
	if len(signatures) < in.threshold {
		return s, nil
	}
	return s, slices.Concat([][]byte{nil}, signatures[:in.threshold], [][]byte{in.script}) // OP_CHECKMULTISIG pops one item too many
}
