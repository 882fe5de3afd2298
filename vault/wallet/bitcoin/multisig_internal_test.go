package bitcoin

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// loneSigner has no descriptor yet. Each name gives another key.
func loneSigner(name string) holder {
	pkcs8, extended, err := hd.FromPhrase([]byte(strings.Repeat("abandon ", 11)+"about"), []byte(name), AccountPath(Mainnet, Multisig))
	key := must(k256.NewPrivateKey(must(pkcs8, err)[len(pkcs8)-k256.Size:]))
	spki := must(hsm.MarshalPublicKey(hsm.BIP32Secp256k1, key.PublicKey()))
	return holder{Wallet{Account: must(hd.NewAccount(spki, extended, 10)), Network: Mainnet, Script: Multisig}, key}
}

func descriptorOf(threshold int, xpubs ...string) string {
	return fmt.Sprintf("wsh(sortedmulti(%d,%s/<0;1>/*))", threshold, strings.Join(xpubs, "/<0;1>/*,"))
}

func (h holder) joined(descriptor string) holder {
	h.Wallet = must(account{h.Wallet}.Join(descriptor)).(account).wallet
	return h
}

func twoOfThree() (a, b, c holder) {
	a, b, c = loneSigner("a"), loneSigner("b"), loneSigner("c")
	descriptor := descriptorOf(2, a.XPub(), b.XPub(), c.XPub())
	return a.joined(descriptor), b.joined(descriptor), c.joined(descriptor)
}

// begin adds the first signature, which must not finish the transaction.
func (h holder) begin(t testing.TB, unsigned []byte) *packet {
	t.Helper()
	s := must(h.Decode(unsigned))
	var signatures [][]byte
	for _, in := range s.Signings() {
		signatures = append(signatures, h.sign(in))
	}
	psbt, transaction, err := s.Signed(signatures)
	if err != nil || transaction != nil {
		t.Fatalf("one signer has finished %x: %v", transaction, err)
	}
	return must(parsePSBT(psbt))
}

func TestAnyTwoSignersSpendAndKeepEachOthersEntries(t *testing.T) {
	a, b, c := twoOfThree()
	for _, pair := range [][2]holder{{a, b}, {b, a}, {a, c}, {c, a}, {b, c}, {c, b}} {
		d := pair[0].draft()
		half := &draft{packet: *pair[0].begin(t, d.bytes())}
		pair[0].begin(t, half.bytes()) // signing twice is one signature
		s := must(pair[1].Decode(half.bytes()))
		signed, err := pair[1].spend(s, d.previous)
		if err != nil || s.Outputs[0].Own || !s.Outputs[1].Own {
			t.Fatalf("%+v: %v", s.Outputs, err)
		}
		for i, in := range must(parsePSBT(signed)).inputs {
			kept := section{entries: in.entries[:len(in.entries)-1]}
			if !bytes.Equal(encodePSBT([]section{kept}), encodePSBT(half.inputs[i:i+1])) {
				t.Errorf("input %d has lost or changed an entry", i)
			}
		}
		third := slices.DeleteFunc([]holder{a, b, c}, func(h holder) bool { return h.key == pair[0].key || h.key == pair[1].key })[0]
		if _, err := third.spend(must(third.Decode(signed)), d.previous); err != nil {
			t.Errorf("with a surplus signature: %v", err)
		}
	}
}

func TestChangeHasAllKeysAndTheThreshold(t *testing.T) {
	a, b, c := twoOfThree()
	mallory := loneSigner("mallory").XPub()
	lowered := a
	lowered.policy = &policy{threshold: 1, signers: a.policy.signers}
	for name, other := range map[string]holder{
		"another key":        a.joined(descriptorOf(2, a.XPub(), b.XPub(), mallory)),
		"a key more":         a.joined(descriptorOf(2, a.XPub(), b.XPub(), c.XPub(), mallory)),
		"a key less":         a.joined(descriptorOf(2, a.XPub(), b.XPub())),
		"a higher threshold": a.joined(descriptorOf(3, a.XPub(), b.XPub(), c.XPub())),
		"a lower threshold":  lowered,
		"our key alone":      {Wallet{Account: a.Account, Script: P2WPKH}, a.key},
	} {
		d := a.draft()
		d.tx.TxOut[1].PkScript = other.scriptAt(1, 3)
		if must(a.Decode(d.bytes())).Outputs[1].Own {
			t.Errorf("%s is taken for change", name)
		}
		if _, err := a.Decode(other.draft().bytes()); err == nil || !strings.Contains(err.Error(), "not this wallet's") {
			t.Errorf("an input with %s: %v", name, err)
		}
	}
}

func TestASignerRefusesWhatTheOthersGotWrong(t *testing.T) {
	a, b, _ := twoOfThree()
	last := func(d *draft) []byte {
		signature, _ := d.inputs[0].get(inPartialSignature)
		return signature[len(signature)-1:]
	}
	for _, c := range []struct {
		change func(*draft)
		says   string
	}{
		{func(d *draft) { d.tx.TxOut[0].Value-- }, "not a valid SIGHASH_ALL signature"},
		{func(d *draft) { last(d)[0] = 0x81 }, "not a valid SIGHASH_ALL signature"},
		{func(d *draft) { d.set(0, inWitnessScript, 0x51) }, "witness script is not"},
		{func(d *draft) { d.set(0, inFinalWitness, 0) }, "a final witness"},
		{func(d *draft) { d.inputs[0].entries = d.inputs[0].entries[1:]; d.claim(0, 60_000) }, "lacks the previous transaction"},
	} {
		d := a.draft()
		d.packet = *a.begin(t, d.bytes())
		c.change(d)
		if _, err := b.Decode(d.bytes()); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("want %q: %v", c.says, err)
		}
	}
}

func TestBeforeItsDescriptorAWalletShowsOnlyItsKey(t *testing.T) {
	a, b, c := twoOfThree()
	lone := account{loneSigner("a").Wallet}
	if got := must(lone.Address("")); got.Address != "" || got.Descriptors != nil || got.XPub != a.XPub() || got.ElectrumKey[:4] != "Zpub" {
		t.Errorf("%+v", got)
	}
	_, addressErr := lone.Address("0/1")
	_, decodeErr := lone.wallet.Decode(a.draft().bytes())
	if !errors.Is(addressErr, errIncomplete) || !errors.Is(decodeErr, errIncomplete) {
		t.Errorf("%v, and %v", addressErr, decodeErr)
	}
	for _, key := range []string{loneSigner("mallory").XPub(), withOtherChainCode(a.XPub())} {
		if _, err := lone.Join(descriptorOf(2, key, b.XPub(), c.XPub())); err == nil || !strings.Contains(err.Error(), "own key") {
			t.Errorf("without its key: %v", err)
		}
	}
}

func withOtherChainCode(xpub string) string {
	key, code := must(hdkeychain.NewKeyFromString(xpub)), sha256.Sum256([]byte(xpub))
	return hdkeychain.NewExtendedKey(key.Version(), compressed(key), code[:], make([]byte, 4), 4, 0, false).String()
}

func TestDescriptorsHaveOneSpelling(t *testing.T) {
	a, b, c := twoOfThree()
	xprv := must(account{c.Wallet}.Recover(c.key.Bytes(), nil)).XPrv
	plain := descriptorOf(2, "[0a1b2c3d/48h/0h/0h/2h]"+a.XPub(), b.XPub())
	for _, text := range []string{
		plain, withChecksum(plain), withChecksum(strings.ReplaceAll(plain, "<0;1>", "0")), strings.ReplaceAll(plain, ",", ",\r\n  "),
		descriptorOf(2, "[0A1B2C3D/48'/0'/0'/2']"+a.ElectrumKey(), b.ElectrumKey()),
	} {
		if got, err := (Chain{}).ParseDescriptor("mainnet", text); got != withChecksum(plain) {
			t.Errorf("%s gives %s: %v", text, got, err)
		}
	}
	for text, says := range map[string]string{
		strings.Replace(plain, "sortedmulti", "multi", 1):       "of the form",
		strings.Join(a.Descriptors(), "\n"):                     "one descriptor",
		plain + "#qqqqqqqq":                                     "checksum",
		strings.ReplaceAll(plain, "<0;1>", "1"):                 "key 1: it must be",
		strings.Replace(plain, "48h", "48x", 1):                 "origin is malformed",
		descriptorOf(1, a.XPub(), b.XPub()):                     "at least 2",
		descriptorOf(3, a.XPub(), b.XPub()):                     "3 of 2 keys",
		descriptorOf(2, slices.Repeat([]string{"x"}, 16)...):    "at most 15",
		descriptorOf(2, a.XPub(), a.ElectrumKey()):              "the same as key 1",
		descriptorOf(2, a.XPub(), withOtherChainCode(a.XPub())): "the same as key 1",
		descriptorOf(2, a.XPub(), b.XPub()[:110]):               "key 2: its xpub is mistyped",
		descriptorOf(2, a.XPub(), b.Account.Extended(hd.TPub)):  "another network",
		descriptorOf(2, a.XPub(), b.Account.Extended(hd.ZPub)):  "kind of address",
		descriptorOf(2, a.XPub(), xprv):                         "private key",
	} {
		_, err := Chain{}.ParseDescriptor("mainnet", text)
		if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), xprv) {
			t.Errorf("want %q: %v", says, err)
		}
	}
}

func FuzzDescriptor(f *testing.F) {
	a, b, _ := twoOfThree()
	f.Add(a.Descriptors()[0])
	f.Add(descriptorOf(2, "[0A1B2C3D/48']"+a.ElectrumKey(), "[00000000]"+b.XPub()))
	f.Fuzz(func(t *testing.T, text string) {
		normal, err := Chain{}.ParseDescriptor("mainnet", text)
		if err != nil {
			return
		}
		if again, err := (Chain{}).ParseDescriptor("mainnet", normal); again != normal {
			t.Fatalf("%s becomes %s: %v", normal, again, err)
		}
	})
}
