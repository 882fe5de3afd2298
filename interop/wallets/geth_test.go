package wallets

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ethereum/go-ethereum/accounts"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/common/hexutil"
	"github.com/ethereum/go-ethereum/common/math"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/crypto"
	"github.com/ethereum/go-ethereum/ethclient/simulated"
	"github.com/ethereum/go-ethereum/params"
	"github.com/ethereum/go-ethereum/rpc"
	"github.com/ethereum/go-ethereum/signer/core/apitypes"

	"github.com/conclave-vault/conclave/interop/rig"
)

var (
	chainID  = params.AllDevChainProtocolChanges.ChainID
	customer = common.HexToAddress("0x1111111111111111111111111111111111111111")
	token    = common.HexToAddress("0x3333333333333333333333333333333333333333")
	gasPrice = big.NewInt(10 * params.GWei)

	// tokenCode is transfer(address,uint256) without any check. The balance of an address is stored under that address.
	tokenCode = common.FromHex("602435" + "80" + "3354" + "03" + "3355" + "60043554" + "01" + "60043555")

	ethereumRules = fmt.Sprintf(`
period: 24h
messages: ["Sign in"]
chains:
  - chain_id: %s
    fees: {per_transaction: "0.01", per_period: "1"}
    tokens: {USDC: {contract: "%s", decimals: 6}}
    typed_data: [{contract: "%[2]s", type: Permit}]
    limits:
      - {asset: ETH, to: any, per_transaction: "5", per_period: "20", approval_after: "10"}
      - {asset: ETH, to: own, per_period: "50"}
      - {asset: USDC, to: ["%s"], per_period: "100"}
`, chainID, token, customer)
)

func ether(n int64) *big.Int { return new(big.Int).Mul(big.NewInt(n), big.NewInt(params.Ether)) }

// chain is geth's simulated one, on which each given account begins with 100 ether and 1,000 USDC.
type chain struct {
	*simulated.Backend
	t *testing.T
}

func newChain(t *testing.T, funded ...common.Address) chain {
	balances := map[common.Hash]common.Hash{}
	genesis := types.GenesisAlloc{token: {Code: tokenCode, Storage: balances, Balance: new(big.Int)}}
	for _, a := range funded {
		genesis[a], balances[common.BytesToHash(a[:])] = types.Account{Balance: ether(100)}, common.BigToHash(big.NewInt(1000e6))
	}
	c := chain{simulated.NewBackend(genesis), t}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (c chain) nonce(of common.Address) uint64 {
	return must(c.Client().NonceAt(c.t.Context(), of, nil))
}

func (c chain) balance(of common.Address) *big.Int {
	return must(c.Client().BalanceAt(c.t.Context(), of, nil))
}

func (c chain) payment(from, to common.Address, amount *big.Int, data []byte) *types.Transaction {
	return types.NewTx(&types.DynamicFeeTx{
		ChainID: chainID, Nonce: c.nonce(from), GasTipCap: big.NewInt(params.GWei), GasFeeCap: gasPrice, Gas: 500_000,
		To: &to, Value: amount, Data: data,
	})
}

// sign takes the options of the call last.
func sign(signer *rpc.Client, from common.Address, tx *types.Transaction, options ...any) (*types.Transaction, error) {
	var raw hexutil.Bytes
	if err := signer.Call(&raw, "eth_signTransaction", append([]any{new(arguments(from, chainID, tx))}, options...)...); err != nil {
		return nil, err
	}
	signed := new(types.Transaction)
	return signed, signed.UnmarshalBinary(raw)
}

// mine has the transaction signed, and demands that the chain executes exactly that one.
func (c chain) mine(signer *rpc.Client, from common.Address, tx *types.Transaction, options ...any) {
	c.t.Helper()
	signed, err := sign(signer, from, tx, options...)
	if err == nil {
		err = c.Client().SendTransaction(c.t.Context(), signed)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.Commit()
	hashes := types.LatestSignerForChainID(chainID)
	asked := hashes.Hash(signed) == hashes.Hash(tx)
	rig.Eventually(c.t, "the receipt", func() error {
		receipt, err := c.Client().TransactionReceipt(c.t.Context(), signed.Hash())
		if err == nil && (receipt.Status != types.ReceiptStatusSuccessful || !asked || c.nonce(from) <= tx.Nonce()) {
			c.t.Fatalf("the chain executed %+v as %+v", signed, receipt)
		}
		return err
	})
}

// dial connects geth's client to a node, with the token of payouts.
func (c cluster) dial(n rig.Node, path string) *rpc.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(c.CACert)))
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	bearer := rpc.WithHeader("Authorization", "Bearer "+c.line("cat payouts.token"))
	client := must(rpc.DialOptions(c.t.Context(), "https://"+n.API+"/rpc/ethereum"+path, rpc.WithHTTPClient(web), bearer))
	c.t.Cleanup(client.Close)
	return client
}

// refusal checks an error as geth's client reports it, and returns its data.
func refusal(t *testing.T, err error, code int, kind string) object {
	t.Helper()
	coded, is := errors.AsType[rpc.Error](err)
	detailed, has := errors.AsType[rpc.DataError](err)
	if !is || !has || coded.ErrorCode() != code {
		t.Fatalf("got %v, want the code %d", err, code)
	}
	data, _ := detailed.ErrorData().(object)
	if data["kind"] != kind {
		t.Fatalf("got %v with %v, want the kind %s", err, data, kind)
	}
	return data
}

func TestGethMinesWhatTheRulesAllow(t *testing.T) {
	c := start(t)
	c.create("create hot --chain ethereum --hd", ethereumRules)
	hot, deposit := common.HexToAddress(c.address("hot", "")), common.HexToAddress(c.address("hot", "0/999999"))
	chain, node := newChain(t, hot, deposit), c.dial(c.Nodes[0], "")
	c.Background(t, "exec conclave agent --token-file payouts.token --socket signer.sock")
	var agent *rpc.Client
	rig.Eventually(t, "the agent", func() (err error) {
		agent, err = rpc.Dial(filepath.Join(c.Dir, "signer.sock"))
		return err
	})
	defer agent.Close()
	var listed []common.Address
	if err := agent.Call(&listed, "eth_accounts"); err != nil || !slices.Equal(listed, []common.Address{hot}) {
		t.Fatalf("the accounts are %s, %v", listed, err)
	}

	chain.mine(node, hot, types.NewTx(&types.LegacyTx{GasPrice: gasPrice, Gas: 500_000, To: &customer, Value: ether(1)}))
	chain.mine(c.dial(c.Nodes[1], ""), hot, types.NewTx(&types.AccessListTx{
		ChainID: chainID, Nonce: 1, GasPrice: gasPrice, Gas: 500_000, To: &customer, Value: ether(2),
		AccessList: types.AccessList{{Address: token, StorageKeys: []common.Hash{{1}}}},
	}))
	c.Failover(t, func() { chain.mine(agent, hot, chain.payment(hot, customer, ether(2), nil)) })

	large := chain.payment(hot, customer, ether(5), nil)
	_, err := sign(agent, hot, large)
	request := refusal(t, err, -32003, "NEEDS_APPROVAL")["request"]
	for _, name := range []string{"alice", "bob"} {
		c.Run(t, fmt.Sprintf("conclave request approve %s --identity %s --yes", request, c.custodian(name)))
	}
	chain.mine(agent, hot, large)
	_, err = sign(agent, hot, chain.payment(hot, customer, ether(6), nil))
	refusal(t, err, -32003, "DENIED")
	if got := chain.balance(customer); got.Cmp(ether(14)) != 0 {
		t.Errorf("the customer has %s wei", got)
	}

	chain.mine(c.dial(c.Nodes[2], "/hot?path=0/999999&to_path=0/0"), deposit, chain.payment(deposit, hot, ether(30), nil))
	_, err = sign(agent, deposit, chain.payment(deposit, hot, ether(30), nil), object{"wallet": "hot", "path": "0/999999", "to_path": "0/0"})
	refusal(t, err, -32005, "BUDGET")

	transfer := slices.Concat(common.FromHex("a9059cbb"), common.LeftPadBytes(customer[:], 32), math.U256Bytes(big.NewInt(60e6)))
	chain.mine(agent, hot, chain.payment(hot, token, new(big.Int), transfer))
	got := must(chain.Client().StorageAt(t.Context(), token, common.BytesToHash(customer[:]), nil))
	if new(big.Int).SetBytes(got).Int64() != 60e6 {
		t.Errorf("the customer has %x units of the token", got)
	}
	recoversMessages(t, agent, hot)
}

// recoversMessages expects that 40 USDC are left of the limit.
func recoversMessages(t *testing.T, signer *rpc.Client, from common.Address) {
	permit := func(units string) apitypes.TypedData {
		return apitypes.TypedData{
			PrimaryType: "Permit",
			Types: apitypes.Types{
				"EIP712Domain": {{Name: "name", Type: "string"}, {Name: "chainId", Type: "uint256"}, {Name: "verifyingContract", Type: "address"}},
				"Permit":       {{Name: "spender", Type: "address"}, {Name: "value", Type: "uint256"}},
			},
			Domain:  apitypes.TypedDataDomain{Name: "USDC", ChainId: (*math.HexOrDecimal256)(chainID), VerifyingContract: token.Hex()},
			Message: object{"spender": customer.Hex(), "value": units},
		}
	}
	var typed, plain hexutil.Bytes
	refusal(t, signer.Call(&typed, "eth_signTypedData", from, permit("40000001")), -32005, "BUDGET")
	text := hexutil.Bytes("Sign in to the exchange")
	batch := []rpc.BatchElem{
		{Method: "eth_signTypedData_v4", Args: []any{from, permit("40000000")}, Result: &typed},
		{Method: "eth_sign", Args: []any{from, text}, Result: &plain},
	}
	err := signer.BatchCall(batch)
	digest, _, hashErr := apitypes.TypedDataAndHash(permit("40000000"))
	if err := errors.Join(err, hashErr, batch[0].Error, batch[1].Error); err != nil {
		t.Fatal(err)
	}
	for _, c := range [][2][]byte{{digest, typed}, {accounts.TextHash(text), plain}} {
		c[1][crypto.RecoveryIDOffset] -= 27
		if got := crypto.PubkeyToAddress(*must(crypto.SigToPub(c[0], c[1]))); got != from {
			t.Errorf("geth takes the signer for %s", got)
		}
	}
}

func TestDevicesSignForBothChains(t *testing.T) {
	c := start(t, "--hsm", "softhsm")
	c.create("create hot --chain ethereum", strings.Replace(ethereumRules, `      - {asset: ETH, to: own, per_period: "50"}`+"\n", "", 1))
	hot := common.HexToAddress(c.address("hot", ""))
	chain := newChain(t, hot)
	for _, n := range slices.Repeat(c.Nodes, 3) { // a device's s is high half of the time, and its recovery id is found by trying
		chain.mine(c.dial(n, ""), hot, chain.payment(hot, customer, ether(1), nil))
	}
	c.create("create btc --chain bitcoin", bitcoinRules)
	c.spendsWithBtcd("btc", false)
	for _, flag := range []string{"--hd", "--script taproot"} {
		if said := c.Refuses(t, "conclave wallet create tree --chain bitcoin --rules rules.yaml "+flag); !strings.Contains(said, "soft token") {
			t.Errorf("%s: %s", flag, said)
		}
	}
	keys := c.recovers("hot")
	if got := crypto.PubkeyToAddress(must(crypto.HexToECDSA(keys[0].Keys[0].PrivateKey)).PublicKey); got != hot {
		t.Errorf("the key that a device made is recovered as that of %s", got)
	}
}
