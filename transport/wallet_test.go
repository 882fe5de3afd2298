package transport_test

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
	"github.com/conclave-vault/conclave/vault/wallet"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

var shopAddress, tokenAddress = "0x" + strings.Repeat("1", 40), "0x" + strings.Repeat("2", 40)

func walletRules(limits ...*vaultpb.WalletLimit) *vaultpb.WalletRules {
	return &vaultpb.WalletRules{Period: durationpb.New(time.Hour), Chains: []*vaultpb.ChainRules{{
		ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "1", PerPeriod: "100"}, Limits: limits,
		Tokens: []*vaultpb.WalletToken{{Symbol: "USD", Contract: tokenAddress, Decimals: 2}},
	}}}
}

func perPeriod(asset, to, amount string) *vaultpb.WalletLimit {
	return &vaultpb.WalletLimit{Asset: asset, To: []string{to}, PerPeriod: amount}
}

func createWallet(t *testing.T, api *client.Client, hd bool, rules *vaultpb.WalletRules) *vaultpb.Wallet {
	t.Helper()
	reply, err := api.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{Name: "hot", Chain: "ethereum", Hd: hd, Rules: rules})
	must(t, err)
	return reply.GetWallet()
}

// sending is a transaction of the wallet "hot" with whole ether.
func sending(nonce int, to string, ether int, data string) *vaultpb.SignTransactionRequest {
	const tx = `{"chainId":1,"nonce":%d,"gas":100000,"gasPrice":1,"to":%q,"value":"0x%x","data":"0x%s"}`
	return &vaultpb.SignTransactionRequest{Name: "hot", Transaction: fmt.Sprintf(tx, nonce, to, uint64(ether)*1e18, data)}
}

func tokenCall(selector, to string, cents int) string {
	return fmt.Sprintf("%s%024d%s%064x", selector, 0, to[2:], cents)
}

func walletRefuses(t *testing.T, api *client.Client, r *vaultpb.SignTransactionRequest, want kind.Kind, says string) {
	t.Helper()
	if _, err := api.SignTransaction(t.Context(), r); kind.Of(err) != want || !strings.Contains(fmt.Sprint(err), says) {
		t.Errorf("%s: %v; want %s: %s", kind.Of(err), err, want, says)
	}
}

func walletSigns(t *testing.T, api *client.Client, r *vaultpb.SignTransactionRequest) *vaultpb.SignTransactionReply {
	t.Helper()
	reply, err := api.SignTransaction(t.Context(), r)
	must(t, err)
	return reply
}

// TestAWalletSignsNoRawBytesByAnyProtocol: fsm's tests walk the actions, and this one sees the protocols that a node serves end there.
func TestAWalletSignsNoRawBytesByAnyProtocol(t *testing.T) {
	c := transporttest.Start(t)
	api, web := c.Client(nil), restOf(t, c, c.AdminCertificate)
	createWallet(t, api, false, walletRules())
	_, err := api.Sign(t.Context(), &vaultpb.SignRequest{Name: "hot", Data: []byte("m")})
	if !strings.Contains(fmt.Sprint(err), "is a wallet") {
		t.Errorf("gRPC: %v", err)
	}
	recipient, err := x509.MarshalPKIXPublicKey(vaulttest.NewKey(t).Public())
	must(t, err)
	_, err = api.ExportKey(t.Context(), &vaultpb.ExportKeyRequest{Name: "hot", Recipient: recipient})
	if !strings.Contains(fmt.Sprint(err), "is a wallet") {
		t.Errorf("export: %v", err)
	}
	for path, body := range map[string]string{
		"/api/v1/keys/hot:sign": `{"data":"bQ=="}`, "/api/v1/keys/hot:rotate": `{}`,
		"/v1/transit/sign/hot": `{"input":"bQ=="}`, "/v1/transit/keys/hot/rotate": `{}`,
	} {
		if code, _, answer := web.call("POST", path, body); code < 400 || !strings.Contains(fmt.Sprint(answer), "is a wallet") {
			t.Errorf("%s: %d %v", path, code, answer)
		}
	}
}

func TestOnlyAConfirmedBackupEndsAWalletsWarning(t *testing.T) {
	c := transporttest.Start(t)
	admin, certificate := c.Client(nil), c.Issue(fsm.RoleUser, "app", time.Hour, 0)
	app := c.Client(func(cfg *client.Config) { cfg.Certificate = certificate })
	confirm := func(by *client.Client, index uint64, want kind.Kind, backedUp bool) {
		t.Helper()
		_, err := by.ConfirmWalletBackup(t.Context(), &vaultpb.ConfirmWalletBackupRequest{BackupIndex: index})
		if (err == nil) != (want == "") || err != nil && kind.Of(err) != want {
			t.Errorf("index %d: %v, want %q", index, err, want)
		}
		reply, err := admin.GetWallet(t.Context(), &vaultpb.GetWalletRequest{Name: "hot"})
		must(t, err)
		if reply.GetWallet().GetBackedUp() != backedUp {
			t.Errorf("index %d: backed_up is not %t", index, backedUp)
		}
	}
	fetch := func(newWallets bool) uint64 {
		t.Helper()
		last, err := admin.FetchBackup(t.Context(), io.Discard)
		must(t, err)
		if last.GetNewWallets() != newWallets {
			t.Errorf("new_wallets is not %t", newWallets)
		}
		return last.GetIndex()
	}
	before := fetch(false)
	createWallet(t, admin, false, walletRules())
	after := fetch(true)
	confirm(admin, before, "", false)
	confirm(app, after, kind.Denied, false)
	confirm(admin, after+1000, kind.InvalidArgument, false)
	confirm(admin, after, "", true)
	fetch(false)
}

// importWallet imports a key in PKCS #8, as an HD wallet if it has an xpub.
func importWallet(t *testing.T, api *client.Client, name string, key []byte, xpub string) *vaultpb.Wallet {
	t.Helper()
	_, plan, err := wallet.Spec{Chain: fsm.Ethereum, XPub: xpub}.Plan()
	must(t, err)
	algorithm := string(plan.Algorithm)
	made, err := api.CreateImportKey(t.Context(), &vaultpb.CreateImportKeyRequest{Name: name, Algorithm: algorithm, Form: "ecdh"})
	must(t, err)
	block, _ := pem.Decode([]byte(made.GetPublicKey()))
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	must(t, err)
	point, err := public.(*ecdsa.PublicKey).ECDH()
	must(t, err)
	wrapped, err := keywrap.WrapECDH(point, key)
	must(t, err)
	reply, err := api.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{
		Name: name, Chain: "ethereum", Hd: xpub != "", Xpub: xpub, ImportKey: made.GetId(), Wrapped: wrapped,
		Rules: walletRules(perPeriod("ETH", "any", "5")),
	})
	must(t, err)
	return reply.GetWallet()
}

func TestASenderThatTwoWalletsHaveSelectsNeither(t *testing.T) {
	api := transporttest.Start(t).Client(nil)
	path, err := hd.ParsePath("m/44'/60'/0'")
	must(t, err)
	account, xpub, err := hd.FromPhrase([]byte(strings.Repeat("abandon ", 11)+"about"), nil, path)
	must(t, err)
	scalar, err := hex.DecodeString("1ab42cc412b618bdea3a599e3c9bae199ebf030895b039e9db1e30dafb12b727") // its child 0/0
	must(t, err)
	child, err := hd.PKCS8(scalar)
	must(t, err)

	pay := sending(0, shopAddress, 1, "")
	pay.Name, pay.From = "", importWallet(t, api, "hot", account, xpub).GetAddress()
	walletSigns(t, api, pay)
	importWallet(t, api, "child", child, "")
	walletRefuses(t, api, pay, kind.InvalidArgument, "child and hot both have the address")
	pay.Name = "hot"
	walletSigns(t, api, pay)
}

func TestAWalletByAPI(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2")
	admin, certificate := c.Client(nil), c.Issue(fsm.RoleUser, "app", time.Hour, 0)
	app := c.Client(func(cfg *client.Config) { cfg.Certificate = certificate })
	rules := walletRules(perPeriod("ETH", "any", "5"), perPeriod("ETH", "own", "9"), perPeriod("USD", shopAddress, "10"))
	rules.Messages, rules.Chains[0].Calls = []string{"Log in"}, []*vaultpb.CallRule{{Contract: shopAddress, Method: "deposit()"}}
	first := createWallet(t, admin, true, rules).GetAddress()

	walletRefuses(t, app, sending(0, shopAddress, 1, ""), kind.Denied, "not permitted")
	grant := &vaultpb.Grant{Who: "app", Actions: []string{"sign"}, Path: "hot"}
	_, err := admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}})
	must(t, err)
	deposit, err := app.GetWalletAddress(t.Context(), &vaultpb.GetWalletAddressRequest{Name: "hot", Path: "0/7"})
	must(t, err)

	sweep := sending(0, first, 9, "")
	walletRefuses(t, app, sending(0, deposit.GetAddress(), 9, ""), kind.Budget, "any address") // without its path it is anybody's
	sweep.From, sweep.Path, sweep.ToPath = deposit.GetAddress(), "0/7", "0/1"
	walletRefuses(t, app, sweep, kind.InvalidArgument, "to_path")
	sweep.Path, sweep.ToPath = "0/8", "0/0"
	walletRefuses(t, app, sweep, kind.InvalidArgument, "from")
	sweep.Path = "0/1000000"
	walletRefuses(t, app, sweep, kind.InvalidArgument, "outside the wallet's range")
	sweep.Path = "0/7"

	walletRefuses(t, app, sending(0, shopAddress, 0, "deadbeef"), kind.Denied, "calls does not list 0xdeadbeef")
	walletRefuses(t, app, sending(0, tokenAddress, 0, tokenCall("23b872dd", first, 0)[:72]+tokenCall("", first, 1)), kind.Denied, "no limit")
	walletRefuses(t, app, sending(0, tokenAddress, 6, tokenCall("a9059cbb", shopAddress, 1)), kind.Budget, "6 ETH")
	walletRefuses(t, app, sending(0, tokenAddress, 0, "a9059cbb00"), kind.InvalidArgument, "data")
	walletRefuses(t, app, &vaultpb.SignTransactionRequest{Name: "hot", Psbt: []byte("psbt")}, kind.InvalidArgument, "is for ethereum")
	walletRefuses(t, app, &vaultpb.SignTransactionRequest{Name: "hot"}, kind.InvalidArgument, "exactly one")
	walletRefuses(t, app, &vaultpb.SignTransactionRequest{Name: "hot", Message: []byte("Log in\xff")}, kind.Denied, "not text")

	var ids []string
	for _, r := range []*vaultpb.SignTransactionRequest{
		sweep, sending(0, shopAddress, 5, "d0e30db0"), sending(0, first, 0, ""),
		sending(1, tokenAddress, 0, tokenCall("095ea7b3", shopAddress, 250)),
		{From: first, Message: []byte("Log in now")},
	} {
		ids = append(ids, walletSigns(t, app, r).GetId())
	}
	checked, err := app.CheckTransaction(t.Context(), sending(2, shopAddress, 1, ""))
	if must(t, err); checked.GetDecision() != "refused" || checked.GetLimits()[0].GetSpent() != "6" {
		t.Errorf("%v", checked)
	}

	var listed, kinds, allowed []string
	for q := (&vaultpb.WalletHistoryRequest{Name: "hot", PageSize: 2}); ; {
		page, err := app.WalletHistory(t.Context(), q)
		must(t, err)
		for _, one := range page.GetItems() {
			listed, kinds = append(listed, one.GetId()), append(kinds, one.GetKind())
		}
		for _, a := range page.GetAllowances() {
			allowed = append(allowed, a.GetAmount()+" "+a.GetAsset()+" "+a.GetSpender())
		}
		if q.PageToken = page.GetNextPageToken(); q.PageToken == "" {
			break
		}
	}
	if got := strings.Join(slices.Concat(kinds, allowed), " "); !slices.Equal(listed, ids) ||
		got != "transfer call cancellation transfer message 2.5 USD "+shopAddress {
		t.Errorf("signed %v, and the history has %v: %s", ids, listed, got)
	}

	body, err := json.Marshal(map[string]string{"transaction": sending(1, first, 0, "").GetTransaction()})
	must(t, err)
	if answer := restOf(t, c, certificate).ok("POST", "/api/v1/wallets/hot:sign", string(body)); answer["transaction"] == "" {
		t.Errorf("REST: %v", answer)
	}
}

// TestALedgerConfirmsWithOrdinaryTools builds the text as the manual describes it, and signs it in DER.
func TestALedgerConfirmsWithOrdinaryTools(t *testing.T) {
	c, ledger, limit := transporttest.Start(t), vaulttest.NewKey(t), perPeriod("ETH", "any", "5")
	public, err := x509.MarshalPKIXPublicKey(ledger.Public())
	must(t, err)
	limit.ConfirmedBy = string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))
	api, now := c.Client(nil), time.Now().Unix()
	from := strings.ToLower(createWallet(t, api, false, walletRules(limit)).GetAddress())

	text := fmt.Sprintf("conclave/v1/withdrawal\ncluster %s\nwallet hot\nid w-1\nissued %d\nchain 1\nfrom %s\n"+
		"pay %s 2000000000000000000 native\n",
		c.ID, now, from, shopAddress)
	digest := sha256.Sum256([]byte(text))
	signature, err := ecdsa.SignASN1(rand.Reader, ledger, digest[:])
	must(t, err)
	confirmed := func(r *vaultpb.SignTransactionRequest) *vaultpb.SignTransactionRequest {
		r.Confirmation = &vaultpb.Confirmation{WithdrawalId: "w-1", IssuedAt: now, Signature: signature}
		return r
	}
	if checked, err := api.CheckTransaction(t.Context(), confirmed(sending(0, shopAddress, 2, ""))); checked.GetConfirmationText() != text {
		t.Errorf("%v, %v", checked, err)
	}
	walletRefuses(t, api, confirmed(sending(0, shopAddress, 3, "")), kind.Denied, "not a signature")
	walletSigns(t, api, confirmed(sending(0, shopAddress, 2, "")))
	walletRefuses(t, api, confirmed(sending(1, shopAddress, 2, "")), kind.Denied, "signed already")
}

// TestNoSignatureLeavesAfterATightening, even one that was committed before it and waits for its reader.
func TestNoSignatureLeavesAfterATightening(t *testing.T) {
	c := transporttest.Start(t, "n1")
	api := c.Client(nil)
	createWallet(t, api, false, walletRules(perPeriod("ETH", "any", "5")))
	request := sending(0, shopAddress, 5, "")
	if got := holdsBackAt(t, c, 0, vaultpb.Wallets_SignTransaction_FullMethodName, request).takesMore(1 << 10); len(got) < 100 {
		t.Fatalf("a reply of %d bytes", len(got))
	}
	waiting := holdsBackAt(t, c, 0, vaultpb.Wallets_SignTransaction_FullMethodName, request)
	_, err := api.SetWalletRules(t.Context(), &vaultpb.SetWalletRulesRequest{Name: "hot", Rules: walletRules()})
	must(t, err)
	if got := waiting.takesMore(1 << 10); len(got) != 0 {
		t.Errorf("%d bytes of a signature came after the tightening was acknowledged", len(got))
	}
}

// TestRefusedTransactionsWriteNothing: otherwise anyone who may sign could fill the Raft log.
func TestRefusedTransactionsWriteNothing(t *testing.T) {
	c := transporttest.Start(t)
	api, limit := c.Client(nil), perPeriod("ETH", "any", "5")
	limit.ApprovalAfter = "1"
	createWallet(t, api, false, walletRules(limit))
	walletRefuses(t, api, sending(0, shopAddress, 2, ""), kind.NeedsApproval, "2 of @custodians")
	const tries = 20
	before := c.Node("n1").Control.Applied()
	for range tries {
		walletRefuses(t, api, sending(1, shopAddress, 2, ""), kind.NeedsApproval, "")
		walletRefuses(t, api, sending(1, shopAddress, 6, ""), kind.Budget, "")
	}
	if written := c.Node("n1").Control.Applied() - before; written >= tries { // the node writes some entries of its own
		t.Errorf("%d entries", written)
	}
}
