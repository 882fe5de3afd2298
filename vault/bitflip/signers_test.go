package bitflip_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	btcaddress "github.com/btcsuite/btcd/address/v2"
	"github.com/btcsuite/btcd/address/v2/base58"
	"github.com/btcsuite/btcd/btcec/v2/ecdsa"
	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// signing is a signature as it left the token.
type signing struct {
	key       hsm.Binding
	in        hsm.WalletInput
	signature []byte
}

// judge verifies the signature with the stored public key. btcd derives and verifies for a child.
func (s signing) judge() error {
	child := s.in.Child
	if child == nil {
		return judged(true, hsm.Verify(s.key.Algorithm, s.in.Plain, s.key.PublicKey, s.signature))
	}
	point := s.key.PublicKey[len(s.key.PublicKey)-65:]
	compressed := append([]byte{2 + point[64]&1}, point[1:33]...)
	key := hdkeychain.NewExtendedKey(chaincfg.MainNetParams.HDPublicKeyID[:], compressed, child.ChainCode[:], make([]byte, 4), 0, 0, false)
	for _, index := range child.Path {
		var err error
		if key, err = key.Derive(index); err != nil {
			return err
		}
	}
	public, err := key.ECPubKey()
	if err != nil {
		return err
	}
	if child.Taproot {
		parsed, err := schnorr.ParseSignature(s.signature)
		return judged(err == nil && parsed.Verify(child.Digest[:], txscript.ComputeTaprootKeyNoScript(public)), err)
	}
	found, _, err := ecdsa.RecoverCompact(append([]byte{27 + s.signature[64]}, s.signature[:64]...), child.Digest[:])
	return judged(err == nil && found.IsEqual(public), err)
}

// walletKind is a kind of wallet, with a way to build its numbered payment.
type walletKind struct {
	spec  wallet.Spec
	build func(t *testing.T, address string, number int) wallet.Request
}

func rules(chainID uint64, coin string) fsm.WalletRules {
	return fsm.WalletRules{Period: time.Hour, Chains: []fsm.ChainRules{{
		ChainID: chainID, Fees: fsm.FeeRules{PerTransaction: "1", PerPeriod: "1000"},
		Limits: []fsm.Limit{{Asset: coin, To: []string{fsm.ToAny}, PerPeriod: "1000"}},
	}}}
}

var (
	ethereum   = walletKind{wallet.Spec{Chain: fsm.Ethereum, Rules: rules(1, "ETH")}, payEthereum}
	ethereumHD = walletKind{wallet.Spec{Chain: fsm.Ethereum, HD: true, Rules: rules(1, "ETH")}, payEthereum}
	solana     = walletKind{wallet.Spec{Chain: fsm.Solana, Rules: rules(0, "SOL")}, paySolana}
	bitcoinHD  = walletKind{wallet.Spec{Chain: fsm.Bitcoin, HD: true, Rules: rules(0, "BTC")}, payBitcoin}
	taproot    = walletKind{wallet.Spec{Chain: fsm.Bitcoin, HD: true, Script: "taproot", Rules: rules(0, "BTC")}, payBitcoin}
)

func payEthereum(_ *testing.T, _ string, number int) wallet.Request {
	const format = `{"chainId":1,"nonce":%d,"gas":21000,"gasPrice":1,"to":"0x1111111111111111111111111111111111111111","value":"1"}`
	return wallet.Request{Transaction: fmt.Appendf(nil, format, number)}
}

func paySolana(_ *testing.T, address string, number int) wallet.Request {
	block := sha256.Sum256([]byte(strconv.Itoa(number)))
	accounts := slices.Concat(base58.Decode(address), bytes.Repeat([]byte{2}, 32), make([]byte, 32))
	transfer := binary.LittleEndian.AppendUint64([]byte{2, 2, 0, 1, 12, 2, 0, 0, 0}, uint64(number))
	return wallet.Request{Transaction: hex.AppendEncode(nil, slices.Concat([]byte{1, 0, 1, 3}, accounts, block[:], []byte{1}, transfer))}
}

// payBitcoin spends a coin of the first address, whose path is 0/0.
func payBitcoin(t *testing.T, address string, number int) wallet.Request {
	t.Helper()
	decoded, err := btcaddress.DecodeAddress(address, &chaincfg.MainNetParams)
	noError(t, err)
	script, err := txscript.PayToAddrScript(decoded)
	noError(t, err)
	previous, tx := wire.NewMsgTx(2), wire.NewMsgTx(2)
	previous.AddTxIn(wire.NewTxIn(&wire.OutPoint{Index: uint32(number)}, nil, nil))
	previous.AddTxOut(wire.NewTxOut(100_000, script))
	tx.AddTxIn(wire.NewTxIn(&wire.OutPoint{Hash: previous.TxHash()}, nil, nil))
	tx.AddTxOut(wire.NewTxOut(99_000, append([]byte{0, 20}, bytes.Repeat([]byte{1}, 20)...)))
	psbt := bytes.NewBufferString("psbt\xff")
	entry := func(key, value []byte) {
		noError(t, errors.Join(wire.WriteVarBytes(psbt, 0, key), wire.WriteVarBytes(psbt, 0, value)))
	}
	transaction := func(m *wire.MsgTx) {
		var raw bytes.Buffer
		noError(t, m.Serialize(&raw))
		entry([]byte{0}, raw.Bytes())
	}
	transaction(tx)
	psbt.WriteByte(0)
	transaction(previous)
	entry(append([]byte{6, 2}, make([]byte, 32)...), make([]byte, 12)) // the derivation, of which only the path is read
	return wallet.Request{PSBT: append(psbt.Bytes(), 0, 0)}
}

func (c *campaign) createWallet(t *testing.T, on *vaulttest.Node, name fsm.KeyName, kind walletKind) error {
	t.Helper()
	_, err := on.Keys.CreateWallet(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: name}, kind.spec, vault.Wrapped{})
	return err
}

func (c *campaign) createsWallet(kind walletKind) operation {
	return c.stores(func(t *testing.T, fresh fsm.KeyName) (fsm.KeyName, error) {
		return fresh, c.createWallet(t, c.suspect, fresh, kind)
	})
}

// pays makes a wallet, and returns the operation that signs its next payment. A failure must spend nothing.
func (c *campaign) pays(t *testing.T, kind walletKind) operation {
	t.Helper()
	name := fsm.KeyName(fmt.Sprint("wallet-", c.nextNumber()))
	noError(t, c.createWallet(t, c.healthy, name, kind))
	address := c.healthy.Replica.State().Wallets().Of(name).Account.Address
	return func(t *testing.T) (fsm.KeyName, error) {
		r, before := kind.build(t, address, c.nextNumber()), c.healthy.Replica.State().Tree().Size
		r.Name, r.Withdrawal = name, fmt.Sprint("w", c.serial)
		if _, err := c.suspect.Wallets.Sign(t.Context(), c.Admin, r); err != nil {
			if c.healthy.Replica.State().Tree().Size != before {
				t.Errorf("the log has grown although the node said: %v", err)
			}
			return name, err
		}
		return name, c.token.signed.judge()
	}
}

// issues makes an issuer of tokens, and returns the operation that issues one. All kinds of issuers sign through the same code.
func (c *campaign) issues(t *testing.T, alg hsm.Algorithm) operation {
	t.Helper()
	name := c.create(t, vault.NewKey{Algorithm: alg, Issues: fsm.IssuesJWT}).Name
	_, err := c.healthy.Issuers.Set(t.Context(), c.Admin, vaulttest.Request(), name, new("https://vault.example.com/ca/"+string(name)), "")
	noError(t, err)
	template := fsm.Template{Name: "t", Names: []string{"sub:service", "aud:api"}}
	_, err = c.healthy.Issuers.SetTemplate(t.Context(), c.Admin, vaulttest.Request(), name, template)
	noError(t, err)
	return func(t *testing.T) (fsm.KeyName, error) {
		if _, err := c.suspect.Issuers.IssueJWT(t.Context(), c.Admin, issuer.Order{Issuer: name, Template: "t"}); err != nil {
			return name, err
		}
		return name, c.token.signed.judge()
	}
}
