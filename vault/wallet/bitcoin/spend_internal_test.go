package bitcoin

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/address/v2/bech32"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// holder is a wallet of ten addresses with its private key.
type holder struct {
	Wallet
	key *k256.PrivateKey
}

func newHolder(script Script, tree bool) holder {
	pkcs8, extended, err := hd.FromPhrase([]byte(strings.Repeat("abandon ", 11)+"about"), nil, AccountPath(Mainnet, script))
	key := must(k256.NewPrivateKey(must(pkcs8, err)[len(pkcs8)-k256.Size:]))
	if !tree {
		extended = ""
	}
	spki := must(hsm.MarshalPublicKey(hsm.BIP32Secp256k1, key.PublicKey()))
	return holder{Wallet{Account: must(hd.NewAccount(spki, extended, 10)), Network: Mainnet, Script: script}, key}
}

func (h holder) sign(in hsm.ChildInput) []byte {
	child, _, err := h.key.Derive(in.ChainCode, in.Path)
	if child = must(child, err); in.Taproot {
		return must(must(child.Taproot()).SignSchnorr(in.Digest, [32]byte{}))
	}
	return child.Sign(in.Digest).Recoverable()
}

func (h holder) scriptAt(path ...uint32) []byte {
	if !h.Account.HD() {
		path = nil
	}
	return h.script(must(h.Account.At(path)))
}

// hint names a path. The key in it is all zeros, since nothing relies on it.
func (h holder) hint(derivation, taprootDerivation byte, path ...uint32) entry {
	e := entry{append([]byte{derivation}, make([]byte, 33)...), make([]byte, 4)}
	if h.Script == Taproot {
		e = entry{append([]byte{taprootDerivation}, make([]byte, 32)...), make([]byte, 5)}
	}
	for _, index := range path {
		e.value = binary.LittleEndian.AppendUint32(e.value, index)
	}
	return e
}

func serialised(tx *wire.MsgTx) []byte {
	var b bytes.Buffer
	return must(&b, tx.Serialize(&b)).Bytes()
}

var foreignScript = append([]byte{txscript.OP_0, 20}, bytes.Repeat([]byte{7}, 20)...)

// draft spends 60,000 and 40,000 satoshis on a payment of 70,000 and change of 29,000.
type draft struct {
	packet
	previous *wire.MsgTx
}

func (h holder) draft() *draft {
	d := &draft{packet: packet{tx: wire.NewMsgTx(2)}, previous: wire.NewMsgTx(2)}
	d.previous.AddTxIn(&wire.TxIn{Witness: wire.TxWitness{{1}, {}}})
	d.previous.TxOut = []*wire.TxOut{{Value: 60_000, PkScript: h.scriptAt(0, 0)}, {Value: 40_000, PkScript: h.scriptAt(0, 9)}}
	for i, path := range [][]uint32{{0, 0}, append(AccountPath(Mainnet, h.Script), 0, 9)} {
		d.tx.AddTxIn(&wire.TxIn{PreviousOutPoint: wire.OutPoint{Hash: d.previous.TxHash(), Index: uint32(i)}})
		d.inputs = append(d.inputs, section{entries: []entry{
			{[]byte{inPreviousTransaction}, serialised(d.previous)}, h.hint(inDerivation, inTaprootDerivation, path...),
		}})
	}
	d.tx.TxOut = []*wire.TxOut{{Value: 70_000, PkScript: foreignScript}, {Value: 29_000, PkScript: h.scriptAt(1, 3)}}
	d.outputs = []section{{}, {entries: []entry{h.hint(outDerivation, outTaprootDerivation, 1, 3)}}}
	d.global.entries = []entry{{[]byte("\xfc\x03app"), []byte("kept")}}
	return d
}

func (d *draft) set(input int, kind byte, value ...byte) {
	d.inputs[input] = d.inputs[input].with(entry{[]byte{kind}, value})
}

func (d *draft) claim(input int, amount int64) {
	var b bytes.Buffer
	d.set(input, inWitnessUTXO, must(&b, wire.WriteTxOut(&b, 0, 0, wire.NewTxOut(amount, d.previous.TxOut[input].PkScript))).Bytes()...)
}

func (d *draft) bytes() []byte {
	return encodePSBT(slices.Concat([]section{d.global.with(entry{[]byte{globalTransaction}, serialised(d.tx)})}, d.inputs, d.outputs))
}

// spend signs, and returns what btcd's script engine says about each input.
func (h holder) spend(s *Spend, previous *wire.MsgTx) (psbt []byte, err error) {
	var signatures [][]byte
	for _, in := range s.Signings() {
		signatures = append(signatures, h.sign(in))
	}
	psbt, raw, err := s.Signed(signatures)
	tx, coins := new(wire.MsgTx), txscript.NewMultiPrevOutFetcher(nil)
	if err := errors.Join(err, tx.Deserialize(bytes.NewReader(raw))); err != nil {
		return nil, err
	}
	for i, coin := range previous.TxOut {
		coins.AddPrevOut(tx.TxIn[i].PreviousOutPoint, coin)
	}
	for i, coin := range previous.TxOut {
		hashes := txscript.NewTxSigHashes(tx, coins)
		engine := must(txscript.NewEngine(coin.PkScript, tx, i, txscript.StandardVerifyFlags, nil, hashes, coin.Value, coins))
		err = errors.Join(err, engine.Execute())
	}
	return psbt, err
}

func TestTheScriptEngineAcceptsEveryKindOfSpend(t *testing.T) {
	for _, h := range []holder{newHolder(P2WPKH, true), newHolder(P2WPKH, false), newHolder(Taproot, true), newHolder(Taproot, false)} {
		d := h.draft()
		d.claim(0, 60_000)
		d.set(1, inSighashType, 1, 0, 0, 0)
		s := must(h.Decode(d.bytes()))
		if s.Fee != 1000 || s.Outputs[0].Own || !s.Outputs[1].Own || s.Inputs[1].Amount != 40_000 || s.TxID != d.tx.TxHash().String() {
			t.Errorf("%s: decoded as %+v", h.Script, s)
		}
		signed, err := h.spend(s, d.previous)
		if err != nil {
			t.Fatalf("%s: %v", h.Script, err)
		}
		if again := must(h.spend(must(h.Decode(signed)), d.previous)); !bytes.Equal(again, signed) {
			t.Errorf("%s: signing twice changes the PSBT", h.Script)
		}
		p := must(parsePSBT(signed))
		for i, in := range p.inputs {
			p.inputs[i].entries = in.entries[:len(in.entries)-1]
		}
		if !bytes.Equal((&draft{packet: *p}).bytes(), d.bytes()) {
			t.Errorf("%s: more changed than one entry of each input", h.Script)
		}
	}
}

func TestChangeIsDerivedAndNotBelieved(t *testing.T) {
	h := newHolder(P2WPKH, true)
	for name, spoil := range map[string]func(*draft){
		"a foreign script": func(d *draft) { d.tx.TxOut[1].PkScript = foreignScript },
		"no derivation":    func(d *draft) { d.outputs[1] = section{} },
		"the same key as Taproot": func(d *draft) {
			d.tx.TxOut[1].PkScript = Wallet{Account: h.Account, Script: Taproot}.script(must(h.Account.Child("1/3")))
		},
		"an index outside the range": func(d *draft) {
			spki := must(hsm.MarshalPublicKey(hsm.BIP32Secp256k1, h.key.PublicKey()))
			d.tx.TxOut[1].PkScript = h.script(must(must(hd.NewAccount(spki, h.Account.Origin()+h.XPub(), 11)).Child("1/10")))
			d.outputs[1].entries[0] = h.hint(outDerivation, outTaprootDerivation, 1, 10)
		},
	} {
		d := h.draft()
		if spoil(d); must(h.Decode(d.bytes())).Outputs[1].Own {
			t.Errorf("an output with %s counts as change", name)
		}
	}
}

func TestALieAboutATaprootAmountSpoilsEverySignature(t *testing.T) {
	h := newHolder(Taproot, true)
	for claimed, valid := range map[int64]bool{40_000: true, 39_500: false} {
		d := h.draft()
		d.inputs[1].entries = d.inputs[1].entries[1:]
		d.claim(1, claimed)
		_, err := h.spend(must(h.Decode(d.bytes())), d.previous)
		if all, _ := err.(interface{ Unwrap() []error }); (err == nil) != valid || !valid && len(all.Unwrap()) != 2 {
			t.Errorf("with a claim of %d: %v", claimed, err)
		}
	}
}

func TestTheSignersChecks(t *testing.T) {
	h := newHolder(P2WPKH, true)
	for _, c := range []struct {
		kind  error
		want  string
		spoil func(*draft)
	}{
		{ErrInvalid, "input 1: it lacks the previous", func(d *draft) { d.inputs[1].entries = d.inputs[1].entries[1:]; d.claim(1, 40_000) }},
		{ErrInvalid, "input 0: its witness UTXO differs", func(d *draft) { d.claim(0, 1) }},
		{ErrInvalid, "input 0: its witness UTXO is malformed", func(d *draft) { d.set(0, inWitnessUTXO, 1) }},
		{ErrInvalid, "input 0: its previous transaction is malformed", func(d *draft) { d.set(0, inPreviousTransaction, 2, 0, 0, 0, 0xfe) }},
		{ErrInvalid, "but it spends", func(d *draft) { d.tx.TxIn[0].PreviousOutPoint.Hash[0]++ }},
		{ErrInvalid, "has no output 2", func(d *draft) { d.tx.TxIn[0].PreviousOutPoint.Index = 2 }},
		{ErrInvalid, "a second time", func(d *draft) { d.tx.TxIn[1], d.inputs[1] = d.tx.TxIn[0], d.inputs[0] }},
		{ErrInvalid, "input 0: it has a redeem script", func(d *draft) { d.set(0, inRedeemScript, 1) }},
		{ErrInvalid, "input 0: it has a final witness", func(d *draft) { d.set(0, inFinalWitness, 0) }},
		{ErrInvalid, "must have 4 bytes", func(d *draft) { d.set(0, inSighashType, 1) }},
		{ErrInvalid, "input 0: the key of type 0x02", func(d *draft) { d.set(0, inPartialSignature, 1) }},
		{ErrInvalid, "given twice", func(d *draft) { d.inputs[0].entries = append(d.inputs[0].entries, d.inputs[0].entries[0]) }},
		{ErrInvalid, "output 1: its BIP-32 derivation", func(d *draft) { d.outputs[1].entries[0].value = make([]byte, 7) }},
		{ErrInvalid, "the inputs have only 100000", func(d *draft) { d.tx.TxOut[0].Value = 71_001 }},
		{ErrInvalid, "output 0: its amount", func(d *draft) { d.tx.TxOut[0].Value = -1 }},
		{ErrInvalid, "output 1: its amount", func(d *draft) { d.tx.TxOut[1].Value = 1<<63 - 1 }},
		{ErrInvalid, "no input scripts", func(d *draft) { d.tx.TxIn[0].SignatureScript = []byte{1} }},
		{ErrInvalid, "1 to 500 outputs", func(d *draft) { d.tx.TxOut = nil }},
		{ErrInvalid, "1 to 500 inputs", func(d *draft) { d.tx.TxIn = slices.Repeat(d.tx.TxIn, 251) }},
		{ErrInvalid, "output 1: it is cut short", func(d *draft) { d.outputs = d.outputs[:1] }},
		{ErrInvalid, "follow the last output", func(d *draft) { d.outputs = append(d.outputs, section{}) }},
		{ErrInvalid, "only the versions 0 and 2", func(d *draft) { d.global.put(globalVersion, 1, 0, 0, 0) }},
		{ErrInvalid, "the modifiable flags of version 2", func(d *draft) { d.global.put(globalModifiable) }},
		{ErrInvalid, "input 1: it has the sequence number of version 2", func(d *draft) { d.set(1, inSequence, 0, 0, 0, 0) }},
		{ErrInvalid, "output 0: it has the script of version 2", func(d *draft) { d.outputs[0].put(outScript, 1) }},
		{ErrInvalid, "the limit is", func(d *draft) { d.set(0, 0xfc, make([]byte, MaxPSBT)...) }},
		{chain.ErrRefused, "input 0: its sighash type is 0x02", func(d *draft) { d.set(0, inSighashType, 2, 0, 0, 0) }},
		{chain.ErrRefused, "input 0: its sighash type is 0x81", func(d *draft) { d.set(0, inSighashType, 0x81, 0, 0, 0) }},
		{chain.ErrRefused, "input 0: its sighash type is 0x00", func(d *draft) { d.set(0, inSighashType, 0, 0, 0, 0) }},
		{chain.ErrRefused, "input 1: it is not this wallet's", func(d *draft) { d.inputs[1] = d.inputs[0] }},
		{chain.ErrRefused, "output 0: its script has no address", func(d *draft) { d.tx.TxOut[0].PkScript = []byte{txscript.OP_RETURN} }},
	} {
		d := h.draft()
		c.spoil(d)
		if _, err := h.Decode(d.bytes()); !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v; want %q, with %q", err, c.kind, c.want)
		}
	}
}

func TestAPSBTIsReadHoweverItWasSaved(t *testing.T) {
	h := newHolder(P2WPKH, true)
	d := h.draft()
	text := base64.StdEncoding.EncodeToString(d.bytes())
	wide := "\xff\xfe" + strings.Join(strings.Split(text+"\r\n", ""), "\x00") + "\x00"
	for _, file := range []string{text, "\ufeff" + text[:64] + "\r\n" + text[64:] + "\n", wide, hex.EncodeToString(d.bytes()) + "\n"} {
		if _, err := h.Decode([]byte(file)); err != nil {
			t.Errorf("%.20q: %v", file, err)
		}
	}
	for file, want := range map[string]string{
		hex.EncodeToString(serialised(d.tx)): "a raw transaction", `"` + text + `"`: "in quotes", " '" + text + "'\n": "in quotes",
		"{\n \"psbt\": \"" + text + `"}`: "it is JSON", text[:41]: "cut short", "": "not a PSBT",
	} {
		if _, err := h.Decode([]byte(file)); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: got %v, want %q", file, err, want)
		}
	}
}

func TestEveryWitnessProgramOfBIP350HasOneAddress(t *testing.T) {
	for version := range byte(18) {
		for size := 1; size <= 41; size++ {
			program := bytes.Repeat([]byte{version}, size)
			data := append([]byte{version}, must(bech32.ConvertBits(program, 8, 5, true))...)
			text, otherChecksum := must(bech32.EncodeM("bc", data)), must(bech32.Encode("bc", data))
			script, valid := append([]byte{txscript.OP_1 - 1 + version, byte(size)}, program...), version <= 16 && size >= 2 && size <= 40
			if version == 0 {
				text, otherChecksum, script[0], valid = otherChecksum, text, txscript.OP_0, size == 20 || size == 32
			}
			want := map[bool]string{true: text}[valid]
			if got, _ := ParseAddress(Mainnet, strings.ToUpper(text)); got != want || Mainnet.address(script) != want {
				t.Errorf("%x: parsed as %q, and paid as %q; want %q", script, got, Mainnet.address(script), want)
			}
			for _, bad := range []string{otherChecksum, "B" + text[1:], must(bech32.EncodeM("tb", data))} {
				if _, err := ParseAddress(Mainnet, bad); err == nil {
					t.Errorf("%s is accepted", bad)
				}
			}
		}
	}
}

// The addresses are the first of the examples in BIP-84 and BIP-86, and the checksum is that of BIP-380's example.
func TestAddressesAndDescriptors(t *testing.T) {
	const segwit, taproot = "bc1qcr8te4kr609gcawutmrza0j4xv80jy8z306fyu", "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr"
	for script, want := range map[Script]string{P2WPKH: segwit, Taproot: taproot} {
		h := newHolder(script, true)
		if got := h.Address(must(h.Account.Child(""))); got != want || must(ParseAddress(Mainnet, strings.ToUpper(want))) != want {
			t.Errorf("%s: got %s", script, got)
		}
	}
	h := newHolder(P2WPKH, true)
	publicKey := hex.EncodeToString(h.key.CompressedPublicKey())
	for text, network := range map[string]Network{segwit: Regtest, segwit + "q": Mainnet, publicKey: Mainnet, "": Mainnet, taproot: "moon"} {
		if got, err := ParseAddress(network, text); !errors.Is(err, ErrInvalid) {
			t.Errorf("%q on %s: got %q, %v", text, network, got, err)
		}
	}
	if got := withChecksum("raw(deadbeef)"); got != "raw(deadbeef)#89f8spxm" {
		t.Errorf("got %s", got)
	}
	if got := h.Descriptors(); len(got) != 2 || !strings.HasPrefix(got[1], "wpkh([73c5da0a/84h/0h/0h]"+h.XPub()+"/1/*)#") {
		t.Errorf("got %s", got)
	}
}

func FuzzPSBT(f *testing.F) {
	a, b, _ := twoOfThree()
	holders := []holder{newHolder(P2WPKH, true), newHolder(Taproot, true), newHolder(Taproot, false), a}
	f.Add(uint8(3), (&draft{packet: *b.begin(f, b.draft().bytes())}).bytes())
	for i, h := range holders {
		d := h.draft()
		d.claim(0, 60_000)
		f.Add(uint8(i), d.bytes())
		f.Add(uint8(i), d.version2().encoded())
		f.Add(uint8(i), serialised(d.previous))
	}
	f.Fuzz(func(t *testing.T, which uint8, raw []byte) {
		if tx, witness, ok := parseTransaction(raw); ok && !witness && !bytes.Equal(serialised(tx), raw) {
			t.Fatalf("btcd writes the transaction as %x", serialised(tx))
		}
		h := holders[int(which)%len(holders)]
		s, err := h.Decode(raw)
		if err != nil {
			if !errors.Is(err, ErrInvalid) && !errors.Is(err, chain.ErrRefused) {
				t.Fatal(err)
			}
			return
		}
		left := -s.Fee
		for _, in := range s.Inputs {
			left += in.Amount
		}
		for _, out := range s.Outputs {
			left -= out.Amount
			if out.Amount < 0 || must(ParseAddress(Mainnet, out.Address)) != out.Address {
				t.Fatalf("the output %+v", out)
			}
		}
		if left != 0 || s.Fee < 0 {
			t.Fatalf("the amounts do not add up: %+v", s)
		}
	})
}
