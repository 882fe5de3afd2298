package wallet_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	btcaddress "github.com/btcsuite/btcd/address/v2"
	"github.com/btcsuite/btcd/address/v2/base58"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// draft is what a client chooses for a transaction on any chain.
type draft struct {
	coins       int64
	slot        int      // the nonce, or the number of the input
	fee         int64    // added to the lowest fee
	expires     fsm.Time // identifies the recent block too
	unsupported bool     // it uses a feature that no wallet signs
}

func (d draft) blockhash() []byte {
	hash := sha256.Sum256(fmt.Append(nil, d.expires))
	return hash[:]
}

// hotWallet is the wallet "hot" of one chain. It may pay three coins a day, and stops after two refusals.
type hotWallet struct {
	sample
	t      *testing.T
	family fsm.Family
}

func newHotWallet(t *testing.T, c *vaulttest.Cluster, family fsm.Family, change func(*fsm.WalletRules)) hotWallet {
	t.Helper()
	h := hotWallet{t: t, family: family}
	file, err := os.ReadFile(filepath.Join(string(family), "testdata", "conformance.json"))
	noError(t, err)
	noError(t, json.Unmarshal(file, &h.sample))
	rules := h.rules()
	rules.Period, rules.StopAfterRefusals, rules.Chains[0].Limits[0].PerPeriod = 24*time.Hour, 2, "3"
	change(&rules)
	n, spec := c.Node("n1"), wallet.Spec{Chain: family, Rules: rules}
	_, err = n.Keys.CreateWallet(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: "hot"}, spec, vault.Wrapped{})
	noError(t, err)
	h.Address = n.Replica.State().Wallets().Of("hot").Account.Address
	return h
}

func (h hotWallet) request(d draft, withdrawal string) wallet.Request {
	r := wallet.Request{Name: "hot", Withdrawal: withdrawal}
	switch h.family {
	case fsm.Ethereum:
		r.Transaction = h.ethereum(d)
	case fsm.Bitcoin:
		r.PSBT = h.bitcoin(d)
	case fsm.Tron:
		r.Transaction = fmt.Appendf(nil, "%x", h.tron(d))
	case fsm.Solana:
		r.Transaction = fmt.Appendf(nil, "%x", h.solana(d))
	default:
		h.t.Fatalf("the tests cannot build a transaction for %s", h.family)
	}
	return r
}

func (h hotWallet) ethereum(d draft) []byte {
	chain := 1
	if d.unsupported {
		chain = 0
	}
	const format = `{"chainId":%d,"nonce":%d,"gas":21000,"gasPrice":%d,"to":%q,"value":"%d"}`
	return fmt.Appendf(nil, format, chain, d.slot, 1+d.fee, h.Recipient, d.coins*1e18)
}

func (h hotWallet) bitcoin(d draft) []byte {
	output := func(amount int64, to string) *wire.TxOut {
		address, err := btcaddress.DecodeAddress(to, &chaincfg.MainNetParams)
		noError(h.t, err)
		script, err := txscript.PayToAddrScript(address)
		noError(h.t, err)
		return wire.NewTxOut(amount, script)
	}
	previous, tx := wire.NewMsgTx(2), wire.NewMsgTx(2)
	previous.AddTxIn(wire.NewTxIn(&wire.OutPoint{Index: uint32(d.slot)}, nil, nil))
	previous.AddTxOut(output(10e8, h.Address))
	tx.AddTxIn(wire.NewTxIn(&wire.OutPoint{Hash: previous.TxHash()}, nil, nil))
	tx.AddTxOut(output(d.coins*1e8, h.Recipient))
	tx.AddTxOut(output((10-d.coins)*1e8-1000-d.fee, h.Address))
	if d.unsupported {
		tx.AddTxOut(wire.NewTxOut(0, []byte{txscript.OP_RETURN}))
	}
	psbt := bytes.NewBufferString("psbt\xff")
	for _, section := range []*wire.MsgTx{tx, previous} {
		var raw bytes.Buffer
		noError(h.t, section.Serialize(&raw))
		psbt.Write([]byte{1, 0})
		noError(h.t, wire.WriteVarBytes(psbt, 0, raw.Bytes()))
		psbt.WriteByte(0)
	}
	return append(psbt.Bytes(), make([]byte, len(tx.TxOut))...)
}

func (h hotWallet) tron(d draft) []byte {
	blob := func(field protowire.Number, parts ...[]byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), slices.Concat(parts...))
	}
	number := func(field protowire.Number, n int64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), uint64(n))
	}
	transfer := blob(2, blob(1, base58.Decode(h.Address)[:21]), blob(2, base58.Decode(h.Recipient)[:21]), number(3, d.coins*1e6))
	contract := slices.Concat(number(1, 1), blob(2, blob(1, []byte("type.googleapis.com/protocol.TransferContract")), transfer))
	if d.unsupported {
		contract = append(contract, number(5, 2)...) // another permission
	}
	block := d.blockhash()
	return slices.Concat(blob(1, block[:2]), blob(4, block[:8]), number(8, int64(d.expires)), blob(11, contract), number(18, 1+d.fee))
}

func (h hotWallet) solana(d draft) []byte {
	accounts := slices.Concat(base58.Decode(h.Address), base58.Decode(h.Recipient), make([]byte, 32),
		base58.Decode("ComputeBudget111111111111111111111111111111"))
	price := binary.LittleEndian.AppendUint64([]byte{3, 0, 9, 3}, uint64(d.fee))
	transfer := binary.LittleEndian.AppendUint64([]byte{2, 2, 0, 1, 12, 2, 0, 0, 0}, uint64(d.coins*1e9))
	tables := []byte{0}
	if d.unsupported {
		tables = slices.Concat([]byte{1}, make([]byte, 32), []byte{1, 7, 0})
	}
	if [32]byte(accounts[32:]) == [32]byte{} { // the recipient is the System program, and no account is listed twice
		price[0], transfer[0] = 2, 1
		return slices.Concat([]byte{0x80, 1, 0, 1, 3}, accounts[:32], accounts[64:], d.blockhash(), []byte{2}, price, transfer, tables)
	}
	return slices.Concat([]byte{0x80, 1, 0, 2, 4}, accounts, d.blockhash(), []byte{2}, price, transfer, tables)
}
