package wallets

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	btcaddress "github.com/btcsuite/btcd/address/v2"
	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/psbt/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"
)

const (
	payee        = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4"
	bitcoinRules = `
period: 24h
chains:
  - fees: {per_transaction: "0.001", per_period: "0.01"}
    limits: [{asset: BTC, to: ["` + payee + `"], per_period: "0.6"}]
`
)

func scriptOf(address string) []byte {
	return must(txscript.PayToAddrScript(must(btcaddress.DecodeAddress(address, &chaincfg.MainNetParams))))
}

// funding is an invented transaction that pays 0.4 bitcoin to each address.
func funding(addresses ...string) *wire.MsgTx {
	tx := wire.NewMsgTx(2)
	tx.AddTxIn(&wire.TxIn{PreviousOutPoint: wire.OutPoint{Hash: [32]byte{1}}, SignatureScript: []byte{txscript.OP_TRUE}})
	for _, a := range addresses {
		tx.AddTxOut(wire.NewTxOut(0.4e8, scriptOf(a)))
	}
	return tx
}

func inHex(tx *wire.MsgTx) string {
	var b bytes.Buffer
	return hex.EncodeToString(must(&b, tx.Serialize(&b)).Bytes())
}

func fromHex(text string) *wire.MsgTx {
	tx := new(wire.MsgTx)
	return must(tx, tx.Deserialize(hex.NewDecoder(strings.NewReader(text))))
}

// verify runs every input through btcd's script engine, with the flags that nodes relay by.
func verify(t *testing.T, tx, previous *wire.MsgTx) {
	t.Helper()
	coins := txscript.NewMultiPrevOutFetcher(nil)
	for i, out := range previous.TxOut {
		coins.AddPrevOut(wire.OutPoint{Hash: previous.TxHash(), Index: uint32(i)}, out)
	}
	hashes := txscript.NewTxSigHashes(tx, coins)
	for i, in := range tx.TxIn {
		coin := coins.FetchPrevOutput(in.PreviousOutPoint)
		engine := must(txscript.NewEngine(coin.PkScript, tx, i, txscript.StandardVerifyFlags, nil, hashes, coin.Value, coins))
		if err := engine.Execute(); err != nil {
			t.Errorf("input %d: %v", i, err)
		}
	}
}

// spendsWithBtcd has btcd build a PSBT that pays 0.5 of two coins, and finalise and verify the signed one.
func (c cluster) spendsWithBtcd(wallet string, hd bool) {
	c.t.Helper()
	paths := [][]uint32{{0, 0}, {0, 70_000}, {1, 2}} // two inputs, and the change
	addresses, keys := make([]string, len(paths)), make([]*btcec.PublicKey, len(paths))
	for i, path := range paths {
		if !hd {
			addresses[i] = c.address(wallet, "")
			continue
		}
		account := must(hdkeychain.NewKeyFromString(c.line("conclave wallet address --field xpub " + wallet)))
		keys[i] = must(must(must(account.Derive(path[0])).Derive(path[1])).ECPubKey())
		addresses[i] = c.address(wallet, fmt.Sprintf("%d/%d", path[0], path[1]))
	}
	previous := funding(addresses[:2]...)
	p := must(psbt.New([]*wire.OutPoint{{Hash: previous.TxHash()}, {Hash: previous.TxHash(), Index: 1}},
		[]*wire.TxOut{wire.NewTxOut(0.5e8, scriptOf(payee)), wire.NewTxOut(0.2999e8, scriptOf(addresses[2]))}, 2, 0, []uint32{0, 0}))
	taproot := txscript.IsPayToTaproot(previous.TxOut[0].PkScript)
	derivation := func(i int) ([]*psbt.Bip32Derivation, []*psbt.TaprootBip32Derivation) {
		switch {
		case !hd:
			return nil, nil
		case taproot:
			return nil, []*psbt.TaprootBip32Derivation{{XOnlyPubKey: schnorr.SerializePubKey(keys[i]), Bip32Path: paths[i]}}
		}
		return []*psbt.Bip32Derivation{{PubKey: keys[i].SerializeCompressed(), Bip32Path: paths[i]}}, nil
	}
	for i := range p.Inputs {
		in := &p.Inputs[i]
		in.Bip32Derivation, in.TaprootBip32Derivation = derivation(i)
		if in.WitnessUtxo = previous.TxOut[i]; !taproot {
			in.NonWitnessUtxo = previous
		}
	}
	p.Outputs[1].Bip32Derivation, p.Outputs[1].TaprootBip32Derivation = derivation(2)
	c.write("btcd.psbt", must(p.B64Encode()))

	command := "conclave wallet sign --token-file payouts.token --psbt btcd.psbt " + wallet
	signed := must(psbt.NewFromRawBytes(strings.NewReader(c.line(command)), true))
	verify(c.t, must(psbt.Extract(must(signed, psbt.MaybeFinalizeAll(signed)))), previous)
	verify(c.t, fromHex(c.line(command+" --field hex")), previous)

	p.UnsignedTx.TxOut[1].Value -= 0.001e8
	c.write("btcd.psbt", must(p.B64Encode()))
	if said := c.Refuses(c.t, command); !strings.Contains(said, "fee") {
		c.t.Errorf("a fee above the limit: %s", said)
	}
}

func TestBtcdFinalisesAndVerifiesEveryKindOfSpend(t *testing.T) {
	c := start(t, "--nodes", "1")
	c.write("phrase.txt", strings.Repeat("abandon ", 11)+"about\n")
	for _, script := range []string{"p2wpkh", "taproot"} {
		for name, command := range map[string]string{"single": "create", "hd": "create --hd", "phrase": "import --phrase-file phrase.txt"} {
			wallet := script + "/" + name
			c.create(command+" "+wallet+" --chain bitcoin --script "+script, bitcoinRules)
			c.spendsWithBtcd(wallet, name != "single")
		}
	}
	// The first addresses of this phrase are among the examples of BIP-84 and BIP-86.
	for wallet, want := range map[string]string{
		"p2wpkh/phrase":  "bc1qcr8te4kr609gcawutmrza0j4xv80jy8z306fyu",
		"taproot/phrase": "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr",
	} {
		if got := c.address(wallet, ""); got != want {
			t.Errorf("%s has the address %s", wallet, got)
		}
	}
}
