package bitcoin

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
)

// hash computes what each input signs: BIP-143 for P2WPKH and multisig, and BIP-341 for Taproot.
func (s *Spend) hash(script Script, coins txscript.PrevOutputFetcher) error {
	tx := s.packet.tx
	shared := txscript.NewTxSigHashes(tx, coins)
	for i, in := range s.Inputs {
		var digest []byte
		var err error
		signer := in.key.PublicKey.SerializeUncompressed()
		switch coin := coins.FetchPrevOutput(tx.TxIn[i].PreviousOutPoint); script {
		case Taproot:
			signer = coin.PkScript[2:] // the output key follows OP_1 and its length
			digest, err = txscript.CalcTaprootSignatureHash(shared, in.sighash, tx, i, coins)
		case Multisig:
			digest, err = txscript.CalcWitnessSigHash(in.shared.script, shared, in.sighash, tx, i, coin.Value)
		case P2WPKH:
			digest, err = txscript.CalcWitnessSigHash(coin.PkScript, shared, in.sighash, tx, i, coin.Value)
		}
		if err != nil {
			return invalid(s.packet.inputs[i].name, "%v", err)
		}
		if in.shared != nil {
			if err := in.shared.checkOthers(s.packet.inputs[i], in.key.PublicKey.SerializeCompressed(), digest); err != nil {
				return err
			}
		}
		signing := in.key.Signing([32]byte(digest))
		signing.Taproot = script == Taproot
		s.signings = append(s.signings, signing)
		s.signers = append(s.signers, signer)
	}
	return nil
}

// Signings returns what the token must sign, one for each input.
func (s *Spend) Signings() []hsm.ChildInput { return slices.Clone(s.signings) }

// Signed takes the signatures of Signings. It returns the binary PSBT in its own version with them added, and the finished transaction.
// That is nil while an input needs more signers. Nothing else in the PSBT changes, except that it is marked as not modifiable, and that a
// multisig input gets its script.
func (s *Spend) Signed(signatures [][]byte) (psbt, transaction []byte, err error) {
	if len(signatures) != len(s.Inputs) {
		return nil, nil, fmt.Errorf("there are %d signatures for %d inputs", len(signatures), len(s.Inputs))
	}
	tx, inputs := s.packet.tx.Copy(), slices.Clone(s.packet.inputs)
	for i, signature := range signatures {
		var added entry
		if added, tx.TxIn[i].Witness, err = s.Inputs[i].attach(signature, s.signings[i].Taproot); err != nil {
			return nil, nil, err
		}
		if inputs[i] = inputs[i].with(added); s.Inputs[i].shared != nil {
			inputs[i], tx.TxIn[i].Witness = s.Inputs[i].shared.complete(inputs[i])
		}
	}
	psbt = encodePSBT(slices.Concat([]section{s.packet.signedGlobal()}, inputs, s.packet.outputs))
	if slices.ContainsFunc(tx.TxIn, func(in *wire.TxIn) bool { return in.Witness == nil }) {
		return psbt, nil, nil
	}
	var final bytes.Buffer
	if err := tx.Serialize(&final); err != nil {
		return nil, nil, err
	}
	return psbt, final.Bytes(), nil
}

// attach returns a signature as an entry of the PSBT, and as a witness.
func (in Input) attach(signature []byte, taproot bool) (entry, wire.TxWitness, error) {
	switch {
	case taproot && len(signature) == schnorr.SignatureSize:
		if in.sighash != txscript.SigHashDefault {
			signature = append(slices.Clone(signature), byte(in.sighash))
		}
		return entry{[]byte{inTaprootSignature}, signature}, wire.TxWitness{signature}, nil
	case !taproot && len(signature) == 2*k256.Size+1:
		der := k256.Signature{R: [k256.Size]byte(signature), S: [k256.Size]byte(signature[k256.Size:])}.DER()
		signature, key := append(der, byte(in.sighash)), in.key.PublicKey.SerializeCompressed()
		return entry{append([]byte{inPartialSignature}, key...), signature}, wire.TxWitness{signature, key}, nil
	}
	return entry{}, nil, fmt.Errorf("the token's signature for %s has %d bytes", in.Outpoint, len(signature))
}
