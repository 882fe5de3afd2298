package wallet_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// phrase is that of the test vectors of BIP-39, for which most wallets publish their first address.
var phrase = []byte(strings.Repeat("abandon ", 11) + "about")

var inAnHour = hex.EncodeToString(binary.AppendUvarint(nil, uint64(time.Now().Add(time.Hour).UnixMilli())))

// sample is the file testdata/conformance.json in a chain's folder.
type sample struct {
	Address   string      `json:"address"` // the first one of the phrase, with the default options
	Secret    string      `json:"secret"`  // a text that the offline recovery must write for that wallet
	ChainID   uint64      `json:"chain_id"`
	Coin      string      `json:"coin"`
	Recipient string      `json:"recipient"`
	Amount    fsm.Decimal `json:"amount"`
	// Payments are two transactions of that wallet which can both be executed. Each pays the amount to the recipient. The
	// text IN_AN_HOUR in a transaction stands for an expiration, as a varint of Unix milliseconds in hex.
	Payments [2]struct {
		Transaction string `json:"transaction"`
		PSBT        string `json:"psbt"`
	} `json:"payments"`
}

func (s sample) payment(i int) wallet.Request {
	transaction := strings.ReplaceAll(s.Payments[i].Transaction, "IN_AN_HOUR", inAnHour)
	return wallet.Request{
		Name: "imported", Transaction: []byte(transaction), PSBT: []byte(s.Payments[i].PSBT), Withdrawal: []string{"w0", "w1"}[i],
	}
}

// rules allow one of the payments.
func (s sample) rules() fsm.WalletRules {
	return fsm.WalletRules{Period: time.Hour, Chains: []fsm.ChainRules{{
		ChainID: s.ChainID, Fees: fsm.FeeRules{PerTransaction: "2", PerPeriod: "10"},
		Limits: []fsm.Limit{{Asset: s.Coin, To: []string{s.Recipient}, PerPeriod: s.Amount}},
	}}}
}

// subject is one chain under test, with a cluster of its own.
type subject struct {
	*vaulttest.Cluster
	sample
	chain chain.Chain
	node  *vaulttest.Node
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEveryFamilyHasAChain(t *testing.T) {
	same := func(f fsm.Family, name string) bool { return string(f) == name }
	if rows := fsm.Families(math.MaxUint32); !slices.EqualFunc(rows, wallet.Families(), same) {
		t.Errorf("fsm has the families %v, and vault/wallet the chains %v", rows, wallet.Families())
	}
}

func TestEveryChainConforms(t *testing.T) {
	for _, name := range wallet.Families() {
		t.Run(name, func(t *testing.T) {
			s := subject{Cluster: vaulttest.Start(t, "n1")}
			file, err := os.ReadFile(filepath.Join(name, "testdata", "conformance.json"))
			noError(t, err)
			noError(t, json.Unmarshal(file, &s.sample))
			s.chain, err = wallet.ChainOf(fsm.Family(name))
			noError(t, err)
			s.node = s.Node("n1")

			s.refusesBadOptions(t)
			s.generates(t)
			private := s.imports(t)
			s.refusesMalformedRequests(t)
			s.signsWithinALimit(t)
			s.retriesAfterARestore(t)
			s.recovers(t, private)
		})
	}
}

func (s subject) create(t *testing.T, name fsm.KeyName, spec wallet.Spec, importKey string, wrapped []byte) error {
	t.Helper()
	spec.Chain, spec.Rules = s.chain.Family(), s.rules()
	_, err := s.node.Keys.CreateWallet(t.Context(), s.Admin, vaulttest.Request(), vault.NewKey{Name: name}, spec,
		vault.Wrapped{ImportKey: importKey, Bytes: wrapped})
	return err
}

func (s subject) refusesBadOptions(t *testing.T) {
	for _, spec := range []wallet.Spec{{Network: "unheard-of"}, {Script: "unheard-of"}} {
		if err := s.create(t, "bad", spec, "", nil); !errors.Is(err, control.ErrInvalid) || !strings.Contains(err.Error(), "network") &&
			!strings.Contains(err.Error(), "script") {
			t.Errorf("%+v: %v", spec, err)
		}
	}
	if _, err := s.chain.PKCS8([]byte("short")); !errors.Is(err, hd.ErrInvalid) {
		t.Errorf("a private key of 5 bytes: %v", err)
	}
}

func (s subject) generates(t *testing.T) {
	noError(t, s.create(t, "generated", wallet.Spec{}, "", nil))
	first, w, err := s.node.Wallets.Address(t.Context(), s.Admin, "generated", "")
	if err != nil || first.Address != w.Account.Address {
		t.Fatalf("the first address is %q, and the stored one %q: %v", first.Address, w.Account.Address, err)
	}
	spelled, err := s.chain.ParseAddress(w.Account.Network, first.Address)
	noError(t, err)
	if again, err := s.chain.ParseAddress(w.Account.Network, spelled); err != nil || again != spelled {
		t.Errorf("%s is spelled %s the second time: %v", spelled, again, err)
	}
	for _, bad := range []string{"", fsm.ToAny, spelled[:len(spelled)/2], spelled + " "} {
		if _, err := s.chain.ParseAddress(w.Account.Network, bad); err == nil {
			t.Errorf("%q is an address", bad)
		}
	}
	if _, _, err := s.node.Wallets.Address(t.Context(), s.Admin, "generated", "0/1"); !errors.Is(err, control.ErrInvalid) {
		t.Errorf("a path below a single key: %v", err)
	}
}

// imports does what the command line does with a phrase, and returns the raw private key.
func (s subject) imports(t *testing.T) []byte {
	plan, err := s.chain.Plan(chain.Options{HD: true})
	noError(t, err)
	key, extended, err := s.chain.FromPhrase(phrase, nil, plan.AccountPath)
	noError(t, err)
	importKey, err := s.node.Keys.CreateImportKey(t.Context(), s.Admin, "imported", plan.Algorithm, hsm.FormECDH)
	noError(t, err)
	public, err := x509.ParsePKIXPublicKey(importKey.PublicKey)
	noError(t, err)
	point, err := public.(*ecdsa.PublicKey).ECDH()
	noError(t, err)
	wrapped, err := keywrap.WrapECDH(point, key)
	noError(t, err)
	noError(t, s.create(t, "imported", wallet.Spec{XPub: extended}, importKey.ID, wrapped))
	if first, _, err := s.node.Wallets.Address(t.Context(), s.Admin, "imported", ""); err != nil || first.Address != s.Address {
		t.Fatalf("the phrase has the address %q, want %s: %v", first.Address, s.Address, err)
	}
	private := key[len(key)-32:]
	if again, err := s.chain.PKCS8(private); err != nil || !bytes.Equal(again, key) {
		t.Errorf("the phrase's key is encoded in another way when it is given raw: %v", err)
	}
	return private
}

func (s subject) refusesMalformedRequests(t *testing.T) {
	whole, noise := s.payment(0), []byte("\x00\xff{")
	for name, r := range map[string]wallet.Request{
		"half a payment":  {Transaction: whole.Transaction[:len(whole.Transaction)/2], PSBT: whole.PSBT[:len(whole.PSBT)/2]},
		"another sender":  {Transaction: whole.Transaction, PSBT: whole.PSBT, From: s.Recipient},
		"a false to_path": {Transaction: whole.Transaction, PSBT: whole.PSBT, ToPath: "0/1"},
		"transaction":     {Transaction: noise}, "typed data": {TypedData: noise}, "PSBT": {PSBT: noise},
	} {
		r.Name = whole.Name
		if _, err := s.node.Wallets.Sign(t.Context(), s.Admin, r); !errors.Is(err, control.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func (s subject) signsWithinALimit(t *testing.T) {
	for range 2 { // a repeat counts once
		signed, err := s.node.Wallets.Sign(t.Context(), s.Admin, s.payment(0))
		if err != nil || signed.ID == "" || len(signed.Transaction) == 0 {
			t.Fatalf("%+v, %v", signed, err)
		}
	}
	w, err := s.node.Wallets.Get(t.Context(), s.Admin, "imported")
	noError(t, err)
	if uses := w.State.Wallets().Uses(w.Wallet); uses[0].Spent != s.Amount || uses[1].Spent == "0" {
		t.Errorf("after a payment of %s and its fee: %+v", s.Amount, uses)
	}
	_, err = s.node.Wallets.Sign(t.Context(), s.Admin, s.payment(1))
	if refused, is := errors.AsType[*control.Refused](err); !is || refused.Code != fsm.CodeBudget {
		t.Errorf("beyond the limit: %v", err)
	}
}

func (s subject) recovers(t *testing.T, private []byte) {
	w, err := s.node.Wallets.Get(t.Context(), s.Admin, "imported")
	noError(t, err)
	account, err := s.chain.Open(w.Account, w.Key.PrimaryVersion().PublicKey, fsm.MaxAddresses)
	noError(t, err)
	secrets, err := account.Recover(private, nil)
	noError(t, err)
	if file, err := json.Marshal(secrets); err != nil || s.Secret == "" || !bytes.Contains(file, []byte(s.Secret)) {
		t.Errorf("the recovery lacks %q: %s, %v", s.Secret, file, err)
	}
	if _, err := account.Recover(bytes.Repeat([]byte{7}, len(private)), nil); err == nil {
		t.Error("the recovery accepts another key")
	}
}

// retriesAfterARestore counts the payment of signsWithinALimit on the state before it, within the wallet's period and after it.
func (s subject) retriesAfterARestore(t *testing.T) {
	m, lost := fsm.New(), []fsm.Event(nil)
	var saved *fsm.State
	for i, log := 0, s.Log(); !slices.ContainsFunc(lost, fsm.Event.SignedByWallet); i++ {
		var err error
		saved = m.Publish()
		_, lost, err = m.Apply(uint64(i+1), log[i])
		noError(t, err)
	}
	expect := func(after time.Duration, payment int, withdrawal string, signs bool) {
		t.Helper()
		restored, r := fsm.Continue(saved), s.payment(payment)
		restored.RecountSignatures(saved.Applied()+1, lost[0].Time.Add(after), saved, lost)
		r.Withdrawal = withdrawal
		if result, err := s.node.Wallets.ResultIn(restored.Publish(), s.Admin, r); err != nil || (result.Code == fsm.CodeOK) != signs {
			t.Errorf("payment %d for %q after %s: %+v, %v", payment, withdrawal, after, result, err)
		}
	}
	expect(0, 0, "w0", true)
	expect(0, 0, "", true)
	expect(0, 1, "w0", false)
	if !s.chain.Family().Replaces() {
		expect(0, 0, "w1", false)
		expect(time.Hour, 0, "w0", true)
		expect(time.Hour, 1, "w0", false)
	}
}
