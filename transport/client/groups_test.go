package client_test

import (
	"bytes"
	"context"
	"errors"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	btcaddress "github.com/btcsuite/btcd/address/v2"
	"github.com/btcsuite/btcd/btcutil/v2"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// valueOf returns the result of a call that must succeed.
func valueOf[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestKeysThroughALifecycle(t *testing.T) {
	const month = 30 * 24 * time.Hour
	ctx, keys := t.Context(), transporttest.Start(t).Client(nil).Keys()
	opts := &client.KeyOptions{Description: "receipts", Labels: map[string]string{"users": "shop", "team": "a"}, RotateEvery: month}
	made := valueOf(keys.Create(ctx, "k", "ed25519", opts))
	want := client.Key{
		ID: made.ID, Name: "k", Algorithm: "ed25519", Class: "standard", Owner: made.Owner, Description: "receipts", Labels: opts.Labels,
		Version: 1, State: client.KeyActive, CreatedAt: made.CreatedAt, NextRotation: made.CreatedAt.Add(month),
	}
	if diff := cmp.Diff(want, valueOf(keys.Get(ctx, "k"))); diff != "" || made.ID == "" || made.Owner == "" {
		t.Errorf("%+v\n%s", made, diff)
	}
	if _, err := keys.Create(ctx, "k", "ed25519", nil); !errors.Is(err, kind.AlreadyExists) {
		t.Errorf("the same name again: %v", err)
	}
	if _, err := keys.Create(ctx, "other", "ed25519", &client.KeyOptions{Class: "missing"}); err == nil {
		t.Error("the class was ignored")
	}
	first := valueOf(keys.PublicKeyPEM(ctx, "k"))
	if valueOf(keys.Rotate(ctx, "k")).Version != 2 || valueOf(keys.PublicKeyPEM(ctx, "k")) == first {
		t.Error("the rotation made no new primary version")
	}
	in := func(want client.KeyState, key client.Key) client.Key {
		t.Helper()
		if key.State != want {
			t.Fatalf("the key is %s, want %s", key.State, want)
		}
		return key
	}
	in(client.KeySuspended, valueOf(keys.Suspend(ctx, "k", "drill")))
	in(client.KeyActive, valueOf(keys.Resume(ctx, "k", "over")))
	in(client.KeyDeactivated, valueOf(keys.Deactivate(ctx, "k", "replaced")))
	for _, after := range []time.Duration{0, 2 * month} {
		if at := in(client.KeyDestroyScheduled, valueOf(keys.Destroy(ctx, "k", "unused", after))).DestroyAt; at.Sub(made.CreatedAt) < after {
			t.Errorf("a destruction after %s is scheduled for %s", after, at)
		}
		in(client.KeyDeactivated, valueOf(keys.CancelDestroy(ctx, "k", "needed")))
	}
}

func TestKeysNameEveryState(t *testing.T) {
	named := []client.KeyState{
		client.KeyPreActive, client.KeyActive, client.KeySuspended, client.KeyDeactivated, client.KeyCompromised,
		client.KeyDestroyScheduled, client.KeyDestroying, client.KeyDestroyed, client.KeyDestroyedCompromised,
	}
	for s := fsm.StatePreActive; s <= fsm.StateDestroyedCompromised; s++ {
		if !slices.Contains(named, client.KeyState(s.String())) {
			t.Errorf("no constant is %q", s)
		}
	}
}

func TestKeysAreListedAcrossPages(t *testing.T) {
	cluster := transporttest.Start(t)
	cluster.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if q, ok := req.(*vaultpb.ListKeysRequest); ok {
			if q.PageSize = 2; q.GetPrefix() == "" && q.GetPageToken() != "" {
				return nil, kind.New(kind.Denied, "no second page", nil)
			}
		}
		return handle(ctx, req)
	})
	keys := cluster.Client(nil).Keys()
	for _, name := range []string{"a/1", "a/2", "a/3", "b/1", "b/2"} {
		valueOf(keys.Create(t.Context(), name, "ed25519", nil))
	}
	for prefix, want := range map[string]string{"a/": "a/1 a/2 a/3", "": "a/1 a/2 DENIED", "b/": "b/1"} {
		var got []string
		for key, err := range keys.List(t.Context(), prefix) {
			if err != nil {
				key.Name = string(kind.Of(err))
			}
			if got = append(got, key.Name); key.Name == "b/1" {
				break
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("prefix %q: %q, want %s", prefix, got, want)
		}
	}
}

func TestCryptoVerifiesOnlyWhatItMade(t *testing.T) {
	ctx, c := t.Context(), transporttest.Start(t).Client(nil)
	for key, op := range map[string]struct {
		make   func(context.Context, string, []byte) ([]byte, error)
		verify func(context.Context, string, []byte, []byte) error
	}{"ecdsa-p256": {c.Crypto().Sign, c.Crypto().Verify}, "hmac-sha256": {c.Crypto().MAC, c.Crypto().VerifyMAC}} {
		valueOf(c.Keys().Create(ctx, key, key, nil))
		var proof []byte
		for _, message := range [][]byte{[]byte("hello"), nil} {
			proof = valueOf(op.make(ctx, key, message))
			if err := op.verify(ctx, key, message, proof); err != nil {
				t.Errorf("%s of %q: %v", key, message, err)
			}
			if err := op.verify(ctx, key, []byte("other"), proof); !errors.Is(err, client.ErrNotVerified) {
				t.Errorf("%s of another message: %v", key, err)
			}
		}
		valueOf(c.Keys().Rotate(ctx, key))
		valueOf(c.Keys().Deactivate(ctx, key, "replaced"))
		if err := op.verify(ctx, key, nil, proof); err != nil {
			t.Errorf("%s under a former version: %v", key, err)
		}
		valueOf(c.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: key, Action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, Reason: "leaked"}))
		if err := op.verify(ctx, key, nil, proof); !errors.Is(err, kind.KeyState) {
			t.Errorf("%s under a compromised key: %v", key, err)
		}
	}
}

func TestCryptoKeepsTheEncryptionContext(t *testing.T) {
	ctx, c, tenant := t.Context(), transporttest.Start(t).Client(nil), map[string]string{"tenant": "7"}
	valueOf(c.Keys().Create(ctx, "k", "aes-256-gcm", nil))
	secret, wrapped, err := c.Crypto().DataKey(ctx, "k", tenant)
	if err != nil || len(secret) != 32 {
		t.Fatal(len(secret), err)
	}
	valueOf(c.Keys().Rotate(ctx, "k"))
	moved := valueOf(c.Crypto().Rewrap(ctx, "k", wrapped, tenant))
	if bytes.Equal(moved, wrapped) || !bytes.Equal(valueOf(c.Crypto().Decrypt(ctx, "k", moved, tenant)), secret) {
		t.Error("the data key was not rewrapped")
	}
	if _, err := c.Crypto().Decrypt(ctx, "k", moved, nil); !errors.Is(err, kind.NotVerified) {
		t.Errorf("without the context: %v", err)
	}
}

// hotWallet may pay anyone 100 coins an hour, and needs approval beyond 50.
func hotWallet(chain, coin string, chainID uint64) *vaultpb.CreateWalletRequest {
	return &vaultpb.CreateWalletRequest{Name: "hot", Chain: chain, Rules: &vaultpb.WalletRules{
		Period: durationpb.New(time.Hour), Chains: []*vaultpb.ChainRules{{
			ChainId: chainID, Fees: &vaultpb.FeeRules{PerTransaction: "1", PerPeriod: "10"},
			Limits: []*vaultpb.WalletLimit{{Asset: coin, To: []string{"any"}, PerPeriod: "100", ApprovalAfter: "50"}},
		}},
	}}
}

func TestWalletsSignEthereum(t *testing.T) {
	ctx, c, create := t.Context(), transporttest.Start(t).Client(nil), hotWallet("ethereum", "ETH", 1)
	create.Hd, create.Rules.Messages = true, []string{"Log in"}
	first, wallets := valueOf(c.CreateWallet(ctx, create)).GetWallet().GetAddress(), c.Wallets()
	from, warnings, err := wallets.Address(ctx, "hot", "0/5")
	if err != nil || from == first || len(warnings) == 0 {
		t.Fatal(from, warnings, err)
	}

	ether := func(n int64) *big.Int { return new(big.Int).Mul(big.NewInt(n), big.NewInt(1e18)) }
	tx := client.EthereumTransaction{
		ChainID: 1, Nonce: 17, Gas: 21000, To: "0x" + strings.Repeat("1", 40), Value: ether(20), GasPrice: big.NewInt(1e9), Path: "0/5",
	}
	once := tx
	once.WithdrawalID = "w-1"
	signed := valueOf(wallets.SignEthereum(ctx, "hot", once))
	once.Nonce++
	if _, err := wallets.SignEthereum(ctx, "hot", once); !errors.Is(err, kind.Denied) {
		t.Errorf("the same withdrawal at another nonce: %v", err)
	}
	logged := valueOf(c.WalletHistory(ctx, &vaultpb.WalletHistoryRequest{Name: "hot"})).GetItems()[0]
	if logged.GetId() != signed.ID || logged.GetNonce() != "17" || !strings.EqualFold(logged.GetFrom(), from) ||
		!strings.HasPrefix(logged.GetMaxFee(), "0.000021") {
		t.Errorf("%s was logged as %v", signed.ID, logged)
	}
	wallet := valueOf(wallets.Get(ctx, "hot"))
	want := client.WalletLimit{ChainID: 1, Asset: "ETH", To: []string{"any"}, Spent: "20", Remaining: "80"}
	if wallet.Address != first || wallet.State != client.KeyActive || !cmp.Equal(wallet.Limits[0], want) {
		t.Errorf("%+v", wallet)
	}
	wallet.Limits = nil // a list omits them
	var all []client.Wallet
	for w, err := range wallets.List(ctx) {
		all = append(all, valueOf(w, err))
	}
	if diff := cmp.Diff([]client.Wallet{wallet}, all); diff != "" {
		t.Error(diff)
	}
	if n := len(valueOf(wallets.SignMessage(ctx, "hot", "Log in now"))); n != 65 {
		t.Errorf("a message's signature has %d bytes", n)
	}

	tx.Nonce++
	for name, c := range map[string]struct {
		change func(*client.EthereumTransaction)
		want   kind.Kind
	}{
		"no recipient": {func(tx *client.EthereumTransaction) { tx.To = "" }, kind.InvalidArgument},
		"negative":     {func(tx *client.EthereumTransaction) { tx.Value = ether(-1) }, kind.InvalidArgument},
		"no fee":       {func(tx *client.EthereumTransaction) { tx.GasPrice = nil }, kind.InvalidArgument},
		"wrong path":   {func(tx *client.EthereumTransaction) { tx.ToPath = "0/1" }, kind.InvalidArgument},
		"unknown call": {func(tx *client.EthereumTransaction) { tx.Data = []byte{1, 2, 3, 4} }, kind.Denied},
		"large":        {func(tx *client.EthereumTransaction) { tx.Value = ether(40) }, kind.NeedsApproval},
	} {
		changed := tx
		c.change(&changed)
		if _, err := wallets.SignEthereum(ctx, "hot", changed); !errors.Is(err, c.want) {
			t.Errorf("%s: %v (%s), want %s", name, err, kind.Of(err), c.want)
		}
	}
}

func TestWalletsSignAPSBT(t *testing.T) {
	c := transporttest.Start(t).Client(nil)
	address := valueOf(c.CreateWallet(t.Context(), hotWallet("bitcoin", "BTC", 0))).GetWallet().GetAddress()
	own := valueOf(txscript.PayToAddrScript(valueOf(btcaddress.DecodeAddress(address, &chaincfg.MainNetParams))))
	funding := &wire.MsgTx{Version: 2, TxIn: []*wire.TxIn{{}}, TxOut: []*wire.TxOut{{Value: 60_000, PkScript: own}}}
	payment := &wire.MsgTx{
		Version: 2, TxIn: []*wire.TxIn{{PreviousOutPoint: wire.OutPoint{Hash: funding.TxHash()}}},
		TxOut: []*wire.TxOut{{Value: 59_000, PkScript: append([]byte{0, 20}, bytes.Repeat([]byte{7}, 20)...)}},
	}
	// The global map and the input's map each hold a transaction under key 0, and the output's map is empty.
	psbt := bytes.NewBufferString("psbt\xff")
	for _, tx := range []*wire.MsgTx{payment, funding} {
		psbt.Write([]byte{1, 0, byte(tx.SerializeSize())})
		valueOf(psbt, tx.Serialize(psbt)).WriteByte(0)
	}
	psbt.WriteByte(0)

	signed := valueOf(c.Wallets().SignPSBT(t.Context(), "hot", psbt.Bytes()))
	final := valueOf(btcutil.NewTxFromBytes(signed.Raw))
	if signed.ID != payment.TxHash().String() || !final.HasWitness() || len(signed.PSBT) <= psbt.Len() {
		t.Errorf("%+v", signed)
	}
}
