package wallets

import (
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/common/math"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/crypto"
	"github.com/ethereum/go-ethereum/ethclient/simulated"
	"github.com/ethereum/go-ethereum/params"

	"github.com/conclave-vault/conclave/interop/rig"
)

// TestOneApprovalRescuesAThousandDepositAddresses: each address has tokens and no gas, and lies beyond the range of the lowered rules.
// A contract holds more ether, which it pays to any caller.
func TestOneApprovalRescuesAThousandDepositAddresses(t *testing.T) {
	const deposits, batch, gasLimit = 1000, 50, 500_000
	haven, staking := common.HexToAddress("0x"+strings.Repeat("9", 40)), common.HexToAddress("0x"+strings.Repeat("5", 40))
	c, rules := start(t, "--nodes", "1"), ethereumRules+fmt.Sprintf("rescue: %q\n", haven)
	c.create("create hot --chain ethereum --hd", rules)

	receiving := must(must(hdkeychain.NewKeyFromString(c.line("conclave wallet address --field xpub hot"))).Derive(0))
	balances, addresses := map[common.Hash]common.Hash{}, make([]common.Address, deposits+1)
	for i := range addresses {
		addresses[i] = crypto.PubkeyToAddress(*must(must(receiving.Derive(uint32(i))).ECPubKey()).ToECDSA())
		if i > 0 {
			balances[common.BytesToHash(addresses[i][:])] = common.BigToHash(big.NewInt(7e6))
		}
	}
	hot := addresses[0]
	chain := chain{simulated.NewBackend(types.GenesisAlloc{
		hot: {Balance: ether(100)}, token: {Code: tokenCode, Storage: balances, Balance: new(big.Int)},
		staking: {Code: common.FromHex("5f5f5f5f47335af1"), Balance: ether(32)},
	}), t}
	t.Cleanup(func() { _ = chain.Close() })

	c.write("rules.yaml", rules+"addresses: 1\n")
	c.Run(t, "conclave wallet set-rules hot --rules rules.yaml")
	c.Run(t, "conclave key revoke hot --reason key-compromise --yes")
	open := fmt.Sprintf("conclave wallet rescue hot --by payouts --for 1h --budget 16 --call %s:0x3ccfd60b", staking)
	request := regexp.MustCompile(`request (\S+) needs`).FindStringSubmatch(c.Refuses(t, open))
	if request == nil {
		t.Fatal("opening the rescue asks nobody")
	}
	for _, name := range []string{"alice", "bob"} {
		c.Run(t, fmt.Sprintf("conclave request approve %s --identity %s --yes", request[1], c.custodian(name)))
	}
	c.Run(t, open)

	node := c.dial(c.Nodes[0], "/hot")
	payment := func(nonce uint64, to common.Address, amount *big.Int, data []byte) *types.Transaction {
		return types.NewTx(&types.DynamicFeeTx{
			ChainID: chainID, Nonce: nonce, GasTipCap: big.NewInt(params.GWei), GasFeeCap: gasPrice, Gas: gasLimit,
			To: &to, Value: amount, Data: data,
		})
	}
	gas := new(big.Int).Mul(gasPrice, big.NewInt(gasLimit))
	sweep := slices.Concat(common.FromHex("a9059cbb"), common.LeftPadBytes(haven[:], 32), math.U256Bytes(big.NewInt(7e6)))
	for first := 1; first <= deposits; first += batch {
		var signing sync.WaitGroup
		var topUps, sweeps [batch]*types.Transaction
		for j := range batch {
			signing.Go(func() {
				i, path := first+j, fmt.Sprint("0/", first+j)
				topUps[j] = must(sign(node, hot, payment(uint64(i-1), addresses[i], gas, nil), object{"to_path": path}))
				sweeps[j] = must(sign(node, addresses[i], payment(0, token, new(big.Int), sweep), object{"path": path}))
			})
		}
		signing.Wait()
		for _, block := range [][batch]*types.Transaction{topUps, sweeps} {
			for _, tx := range block {
				rig.Eventually(t, "the pool has seen the last block", func() error { return chain.Client().SendTransaction(t.Context(), tx) })
			}
			rig.Eventually(t, "the receipts", func() (err error) {
				chain.Commit()
				for i := 0; i < batch && err == nil; i++ {
					_, err = chain.Client().TransactionReceipt(t.Context(), block[i].Hash())
				}
				return err
			})
		}
	}
	chain.mine(node, hot, chain.payment(hot, staking, new(big.Int), common.FromHex("3ccfd60b")))
	chain.mine(node, hot, chain.payment(hot, haven, ether(120), nil))

	tokens := new(big.Int).SetBytes(must(chain.Client().StorageAt(t.Context(), token, common.BytesToHash(haven[:]), nil)))
	if tokens.Int64() != deposits*7e6 || chain.balance(haven).Cmp(ether(120)) != 0 {
		t.Errorf("the rescue address has %s units of the token and %s wei", tokens, chain.balance(haven))
	}
	if shown := c.Run(t, "conclave wallet show hot"); !strings.Contains(shown, "spent 15.01 of 16") {
		t.Errorf("wallet show says\n%s", shown)
	}
	c.Run(t, "conclave wallet rescue hot --close")
	_, err := sign(node, hot, chain.payment(hot, haven, ether(1), nil))
	refusal(t, err, -32003, "NEEDS_APPROVAL")
}
