package wallet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	btcaddress "github.com/btcsuite/btcd/address/v2"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"
	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type keyedAccount struct {
	account
	keys *hd.Account
}

func hdAccount(family fsm.Family) keyedAccount {
	key := must(k256.NewPrivateKey(bytes.Repeat([]byte{7}, k256.Size)))
	public := must(hsm.MarshalPublicKey(hsm.BIP32Secp256k1, key.PublicKey()))
	spec, _, err := Spec{Chain: family, HD: true, Rules: fsm.WalletRules{Period: time.Hour}}.Normal(false)
	made := must(must(spec, err).For(public))
	keys := must(hd.NewAccount(public, made.Account.Extended, made.Rules.Addresses))
	return keyedAccount{must(newAccount(made.Account, public, made.Rules.Addresses)), keys}
}

// output pays to an address, or to the wallet's own at a path.
type output struct {
	address string
	path    []uint32
	amount  int64
}

// psbt spends 100,000 satoshis from the address 0/2.
func (a keyedAccount) psbt(outputs ...output) []byte {
	script := func(o output) []byte {
		if o.path != nil {
			o.address = must(a.address(fmt.Sprintf("%d/%d", o.path[0], o.path[1]))).Address
		}
		return must(txscript.PayToAddrScript(must(btcaddress.DecodeAddress(o.address, &chaincfg.MainNetParams))))
	}
	b := bytes.NewBufferString("psbt\xff")
	entry := func(key, value []byte) {
		must(0, errors.Join(wire.WriteVarBytes(b, 0, key), wire.WriteVarBytes(b, 0, value)))
	}
	transaction := func(tx *wire.MsgTx) {
		var raw bytes.Buffer
		entry([]byte{0}, must(&raw, tx.Serialize(&raw)).Bytes())
	}
	derivation := func(kind byte, path []uint32) {
		if path != nil {
			key := must(a.keys.At(path)).PublicKey.SerializeCompressed()
			entry(append([]byte{kind}, key...), must(binary.Append(make([]byte, 4), binary.LittleEndian, path)))
		}
		b.WriteByte(0)
	}
	previous, tx, from := wire.NewMsgTx(2), wire.NewMsgTx(2), []uint32{0, 2}
	previous.AddTxIn(&wire.TxIn{})
	previous.AddTxOut(wire.NewTxOut(100_000, script(output{path: from})))
	tx.AddTxIn(&wire.TxIn{PreviousOutPoint: wire.OutPoint{Hash: previous.TxHash()}})
	for _, o := range outputs {
		tx.AddTxOut(wire.NewTxOut(o.amount, script(o)))
	}
	transaction(tx)
	b.WriteByte(0)
	transaction(previous)
	derivation(6, from)
	for _, o := range outputs {
		derivation(2, o.path)
	}
	return b.Bytes()
}

func TestAFeeBumpOfAPSBTIsTheSameTransfer(t *testing.T) {
	a := hdAccount(fsm.Bitcoin)
	decode := func(outputs ...output) fsm.SignTransfer {
		return must(a.decode("hot", Request{PSBT: a.psbt(outputs...)})).Command
	}
	paid, swept := output{address: "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", amount: 50_000}, output{path: []uint32{0, 9}, amount: 10_000}
	first := decode(paid, swept, output{path: []uint32{1, 4}, amount: 39_000})
	bumped := decode(output{path: []uint32{1, 70}, amount: 37_000}, swept, paid)
	if diff := cmp.Diff(first.Transfer, bumped.Transfer); diff != "" || !slices.Equal(first.Consumes, bumped.Consumes) {
		t.Error(diff, first.Consumes, bumped.Consumes)
	}
	own := fsm.Payment{To: must(a.address("0/9")).Address, Amount: "10000", Own: true}
	if p := first.Transfer.Payments; len(p) != 2 || !slices.Contains(p, own) ||
		!slices.Contains(p, fsm.Payment{To: paid.address, Amount: "50000"}) {
		t.Errorf("%+v", p)
	}
	if first.Fee != "1000" || bumped.Fee != "3000" || first.Address != 9 || bumped.Address != 70 {
		t.Errorf("fees of %s and %s, and the addresses %d and %d", first.Fee, bumped.Fee, first.Address, bumped.Address)
	}
	if kind := decode(output{path: []uint32{1, 0}, amount: 90_000}).Transfer.Kind; kind != fsm.KindCancellation {
		t.Errorf("nothing but change is a %s", kind)
	}
}

var safe, token, payee = "0x" + strings.Repeat("a", 40), "0x" + strings.Repeat("b", 40), "0x" + strings.Repeat("c", 40)

func safeMessage(operation int) []byte {
	return fmt.Appendf(nil, `{"primaryType":"SafeTx","domain":{"chainId":1,"verifyingContract":%q},"types":{"SafeTx":[
		{"name":"to","type":"address"},{"name":"value","type":"uint256"},{"name":"data","type":"bytes"},{"name":"operation","type":"uint8"},
		{"name":"gasPrice","type":"uint256"},{"name":"nonce","type":"uint256"}]},
		"message":{"to":%q,"value":0,"data":"0xa9059cbb%024d%s%064x","operation":%d,"gasPrice":0,"nonce":4}}`,
		safe, token, 0, payee[2:], 77, operation)
}

func TestApproversOfASafeGetItsInnerPayment(t *testing.T) {
	a := hdAccount(fsm.Ethereum)
	first := must(a.decode("hot", Request{TypedData: safeMessage(0)})).Command
	got, want := first.Transfer, []fsm.Payment{{Token: token, To: payee, Amount: "77"}}
	if got.Kind != fsm.KindSafe || got.Contract != safe || len(got.Payments) != 0 || !slices.Equal(got.Inner, want) || len(got.Data) != 32 {
		t.Errorf("%+v", got)
	}
	if other := must(a.decode("hot", Request{TypedData: safeMessage(0), Path: "0/1"})).Command; slices.Equal(other.Consumes, first.Consumes) {
		t.Error("the signatures of two addresses count as one")
	}
}

func TestACountedSafeIsTheSenderOfItsInnerPayment(t *testing.T) {
	a := hdAccount(fsm.Ethereum)
	rules := &fsm.WalletRules{Chains: []fsm.ChainRules{{ChainID: 1, CountedSafes: []string{safe}}}}
	decode := func(path string, replace ...string) fsm.SignTransfer {
		text := strings.NewReplacer(replace...).Replace(string(safeMessage(0)))
		return must(a.decode("hot", Request{TypedData: []byte(text), Path: path, Rules: rules})).Command
	}
	first, want := decode(""), fsm.Transfer{Kind: fsm.KindTransfer, ChainID: 1, From: safe, BySafe: true}
	want.Payments = []fsm.Payment{{Token: token, To: payee, Amount: "77"}}
	if diff := cmp.Diff(want, first.Transfer); diff != "" || !slices.Equal(first.Consumes, []string{fsm.ConsumedNonce(1, safe, 4)}) {
		t.Errorf("it consumes %s: %s", first.Consumes, diff)
	}
	if rival := decode("0/1", payee[2:], token[2:]); !slices.Equal(rival.Consumes, first.Consumes) || rival.Address != 1 {
		t.Errorf("another payment with the same nonce: %+v", rival)
	}
	if next := decode("", `"nonce":4`, `"nonce":5`); slices.Equal(next.Consumes, first.Consumes) || *next.Nonce != 5 {
		t.Errorf("the next nonce: %+v", next)
	}
	data := fmt.Sprintf("a9059cbb%024d%s%064x", 0, payee[2:], 77)
	if rejection := decode("", token, safe, data, "").Transfer; rejection.Kind != fsm.KindCancellation || !rejection.BySafe {
		t.Errorf("%+v", rejection)
	}
	for name, replace := range map[string][]string{
		"a change of owners": {token, safe, "a9059cbb", "0d582f13"}, "another Safe": {safe, payee},
		"another chain": {`"chainId":1`, `"chainId":10`}, "a nonce that wraps around": {`"nonce":4`, `"nonce":"0x10000000000000004"`},
	} {
		if got := decode("", replace...).Transfer; got.Kind != fsm.KindSafe || got.BySafe {
			t.Errorf("%s: %+v", name, got)
		}
	}
	for name, r := range map[string]Request{
		"a delegatecall": {TypedData: safeMessage(1), Rules: rules}, "an own address": {TypedData: safeMessage(0), Rules: rules, ToPath: "0/0"},
	} {
		if _, err := a.decode("hot", r); err == nil {
			t.Errorf("%s is decoded", name)
		}
	}
}

func TestWhatNoRuleAllowsIsDeniedAndNotMalformed(t *testing.T) {
	a := hdAccount(fsm.Ethereum)
	for name, r := range map[string]Request{
		"delegatecall": {TypedData: safeMessage(1)},
		"creation":     {Transaction: []byte(`{"chainId":1,"nonce":0,"gas":1,"gasPrice":1,"data":"0x00"}`)},
		"a hash":       {Message: bytes.Repeat([]byte("a"), 32)},
	} {
		_, err := a.decode("hot", r)
		if refused, is := errors.AsType[*control.Refused](err); !is || refused.Code != fsm.CodeDenied {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRulesGetOneSpelling(t *testing.T) {
	const checksummed = "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf"
	rules := func(address, group, method string) fsm.WalletRules {
		return fsm.WalletRules{Period: time.Hour, Rescue: address, Approvers: fsm.Approvers{Group: group, Count: 1}, Chains: []fsm.ChainRules{{
			ChainID: 1, Fees: fsm.FeeRules{PerTransaction: "1", PerPeriod: "1"}, Tokens: []fsm.Asset{{Symbol: "T", Contract: address}},
			Limits: []fsm.Limit{{Asset: "T", To: []string{address}, PerPeriod: "1"}}, Safes: []string{address},
			Calls: []fsm.CallRule{{Contract: address, Method: method}}, TypedData: []fsm.CallRule{{Contract: address, Method: "Order"}},
		}}}
	}
	got := must(NormalRules(fsm.Account{Chain: fsm.Ethereum}, rules(checksummed, "@treasury", "deposit()")))
	if diff := cmp.Diff(rules(strings.ToLower(checksummed), "treasury", "0xd0e30db0"), got); diff != "" {
		t.Error(diff)
	}
	testnet := fsm.WalletRules{Period: time.Hour, Rescue: "tb1qw508d6qejxtdg4y5r3zarvary0c5xw7kxpjzsx"}
	if _, err := NormalRules(fsm.Account{Chain: fsm.Bitcoin, Network: "mainnet"}, testnet); !errors.Is(err, control.ErrInvalid) {
		t.Errorf("an address of another network: %v", err)
	}
}

func FuzzPlainSignature(f *testing.F) {
	f.Add([]byte{0x30, 6, 2, 1, 1, 2, 1, 2})
	f.Add([]byte{0x30, 6, 2, 1, 0xff, 2, 1, 2})
	f.Fuzz(func(t *testing.T, signature []byte) {
		if plain := PlainSignature(signature); !bytes.Equal(plain, signature) && len(plain) != 64 && len(plain) != 96 {
			t.Errorf("%x became %x", signature, plain)
		}
	})
}

// careless is an account whose decoder gives every transaction the same nonce.
type careless struct{ chain.Account }

func (careless) Decode(r Request) (chain.Decoded, error) {
	inputs := []hsm.WalletInput{{Plain: hsm.SignInput{Message: r.Transaction}}}
	return chain.Decoded{Command: fsm.SignTransfer{Consumes: []string{"0"}}, Inputs: inputs}, nil
}

func TestWithoutANonceOnlyTheSameBytesCountOnce(t *testing.T) {
	consumes := func(transaction string) []string {
		return must(account{Account: careless{}, family: "plain"}.decode("hot", Request{Transaction: []byte(transaction)})).Command.Consumes
	}
	if first, repeat, other := consumes("a"), consumes("a"), consumes("b"); !slices.Equal(first, repeat) || slices.Equal(first, other) {
		t.Errorf("a transaction consumes %v, its repeat %v, and another one %v", first, repeat, other)
	}
}
