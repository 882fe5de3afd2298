package bitcoin

import (
	"bytes"
	"encoding/binary"

	"github.com/btcsuite/btcd/btcutil/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// Spend is a PSBT that has passed a signer's checks. Amounts are in satoshis.
type Spend struct {
	TxID    string // signatures do not change it, since every input is segwit
	Inputs  []Input
	Outputs []Output
	Fee     int64

	packet   *packet
	signings []hsm.ChildInput
	signers  [][]byte // the hsm.WalletInput.Signer of each input
}

// Input is a coin of the wallet.
type Input struct {
	Outpoint string // "txid:index"
	Amount   int64
	Address  string
	Path     hd.Path // nil for a single key

	key     hd.Child
	sighash txscript.SigHashType
	shared  *sharedInput // nil unless the wallet is multisig
}

// Output is a payment, or change.
type Output struct {
	Address string
	Amount  int64
	Own     bool    // the wallet derives this address, within its range
	Path    hd.Path // of an own output; nil for a single key
}

// Decode parses a PSBT in binary, base64 or hex, and applies the signer's checks of BIP-174.
func (w Wallet) Decode(psbt []byte) (*Spend, error) {
	if w.incomplete() {
		return nil, errIncomplete
	}
	p, err := parsePSBT(psbt)
	if err != nil {
		return nil, err
	}
	s := &Spend{TxID: p.tx.TxHash().String(), packet: p}
	coins := txscript.NewMultiPrevOutFetcher(nil)
	var in, out int64
	for i, section := range p.inputs {
		outpoint := p.tx.TxIn[i].PreviousOutPoint
		if coins.FetchPrevOutput(outpoint) != nil {
			return nil, invalid(section.name, "it spends %s a second time", outpoint)
		}
		input, coin, err := w.input(section, outpoint)
		if err != nil {
			return nil, err
		}
		if err := addAmount(&in, section.name, input.Amount); err != nil {
			return nil, err
		}
		coins.AddPrevOut(outpoint, coin)
		s.Inputs = append(s.Inputs, input)
	}
	for i, section := range p.outputs {
		output, err := w.output(section, p.tx.TxOut[i])
		if err != nil {
			return nil, err
		}
		if err := addAmount(&out, section.name, output.Amount); err != nil {
			return nil, err
		}
		s.Outputs = append(s.Outputs, output)
	}
	if s.Fee = in - out; s.Fee < 0 {
		return nil, invalid("outputs", "they pay %d satoshis, but the inputs have only %d", out, in)
	}
	if err := s.hash(w.Script, coins); err != nil {
		return nil, err
	}
	return s, nil
}

func addAmount(sum *int64, field string, amount int64) error {
	if amount < 0 || amount > btcutil.MaxSatoshi-*sum {
		return invalid(field, "its amount is negative, or takes the total above 21 million bitcoins")
	}
	*sum += amount
	return nil
}

// foreignEntries belong to inputs that are not a plain spend of one key, or that a signer may no longer change.
var foreignEntries = []struct {
	kind byte
	what string
}{
	{inRedeemScript, "a redeem script"}, {inWitnessScript, "a witness script"}, {inTaprootLeaf, "a Taproot script"},
	{inTaprootMerkleRoot, "a Taproot script tree"}, {inFinalScript, "a final script"}, {inFinalWitness, "a final witness"},
}

func (w Wallet) input(s section, outpoint wire.OutPoint) (Input, *wire.TxOut, error) {
	for _, foreign := range foreignEntries {
		if _, found := s.get(foreign.kind); found && (foreign.kind != inWitnessScript || w.policy == nil) {
			return Input{}, nil, invalid(s.name, "it has %s, so it is not an unsigned %s input", foreign.what, w.Script)
		}
	}
	coin, err := w.coin(s, outpoint)
	if err != nil {
		return Input{}, nil, err
	}
	key, own, err := w.owner(s, coin.PkScript, inDerivation, inTaprootDerivation)
	if err != nil {
		return Input{}, nil, err
	}
	if !own {
		return Input{}, nil, refused(s.name, "it is not this wallet's, or has no BIP-32 derivation within the wallet's range")
	}
	in := Input{Outpoint: outpoint.String(), Amount: coin.Value, Address: w.Network.address(coin.PkScript), Path: key.Path, key: key}
	if in.sighash, err = w.sighash(s); err == nil && w.policy != nil {
		in.shared, err = w.policy.input(s, key.Path)
	}
	return in, coin, err
}

// coin returns the output that an input spends. A P2WPKH signature covers only its own input's amount, so two requests that each lie
// about another input would give a valid transaction with a huge fee. Only the previous transaction rules that out. A Taproot
// signature covers every input's amount and script.
func (w Wallet) coin(s section, outpoint wire.OutPoint) (*wire.TxOut, error) {
	var claimed *wire.TxOut
	if raw, found := s.get(inWitnessUTXO); found {
		c := &cursor{rest: raw}
		if claimed = c.output(); !c.done() {
			return nil, invalid(s.name, "its witness UTXO is malformed")
		}
	}
	raw, found := s.get(inPreviousTransaction)
	if !found {
		if claimed == nil || w.Script != Taproot {
			return nil, invalid(s.name, "it lacks the previous transaction (non-witness UTXO), which proves its amount")
		}
		return claimed, nil
	}
	previous, _, ok := parseTransaction(raw)
	switch {
	case !ok:
		return nil, invalid(s.name, "its previous transaction is malformed")
	case previous.TxHash() != outpoint.Hash:
		return nil, invalid(s.name, "its previous transaction is %s, but it spends %s", previous.TxHash(), outpoint)
	case uint64(outpoint.Index) >= uint64(len(previous.TxOut)):
		return nil, invalid(s.name, "its previous transaction has no output %d", outpoint.Index)
	}
	coin := previous.TxOut[outpoint.Index]
	if claimed != nil && (claimed.Value != coin.Value || !bytes.Equal(claimed.PkScript, coin.PkScript)) {
		return nil, invalid(s.name, "its witness UTXO differs from the output of its previous transaction")
	}
	return coin, nil
}

// sighash allows SIGHASH_ALL, and Taproot's default, which signs the same.
func (w Wallet) sighash(s section) (txscript.SigHashType, error) {
	usual := txscript.SigHashAll
	if w.Script == Taproot {
		usual = txscript.SigHashDefault
	}
	raw, stated := s.get(inSighashType)
	if !stated {
		return usual, nil
	}
	if len(raw) != 4 {
		return 0, invalid(s.name, "its sighash type must have 4 bytes")
	}
	asked := txscript.SigHashType(binary.LittleEndian.Uint32(raw))
	if asked != usual && asked != txscript.SigHashAll {
		return 0, refused(s.name, "its sighash type is 0x%02x; only SIGHASH_ALL keeps the transaction from being changed", uint32(asked))
	}
	return asked, nil
}

func (w Wallet) output(s section, out *wire.TxOut) (Output, error) {
	address := w.Network.address(out.PkScript)
	if address == "" {
		return Output{}, refused(s.name, "its script has no address that a rule could allow (OP_RETURN, or a non-standard script)")
	}
	key, own, err := w.owner(s, out.PkScript, outDerivation, outTaprootDerivation)
	return Output{Address: address, Amount: out.Value, Own: own, Path: key.Path}, err
}

// owner finds the wallet's key for a script. The section's first derivation only suggests a path: all keys of an address have
// the same last steps. Its fingerprint is ignored, since programs name either the master key or the account.
func (w Wallet) owner(s section, script []byte, derivation, taprootDerivation byte) (key hd.Child, own bool, err error) {
	var path hd.Path
	if w.Account.HD() {
		raw, found := s.get(taprootDerivation)
		c := &cursor{rest: raw}
		if found {
			c.take(32 * c.count(32)) // the hashes of script leaves
		} else if c.rest, found = s.get(derivation); !found {
			return key, false, nil
		}
		c.take(4) // the fingerprint
		for len(c.rest) > 0 {
			path = append(path, uint32(c.number(4)))
		}
		if c.failed {
			return key, false, invalid(s.name, "its BIP-32 derivation is malformed")
		}
		path = path[max(0, len(path)-2):] // the steps above the account differ between programs too
	}
	if key, err = w.Account.At(path); err != nil || !bytes.Equal(w.script(key), script) {
		return hd.Child{}, false, nil
	}
	return key, true, nil
}
