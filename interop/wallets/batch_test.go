package wallets

import (
	"fmt"
	"math/big"
	"strings"
	"testing"

	"github.com/ethereum/go-ethereum/common"
)

// TestABatchPaysOnTheChainWhatWasCounted has geth's ABI encoder write the calls, and its chain execute them.
func TestABatchPaysOnTheChainWhatWasCounted(t *testing.T) {
	c, other := start(t, "--nodes", "1"), common.HexToAddress("0x"+strings.Repeat("2", 40))
	c.create("create hot --chain ethereum", ethereumRules+fmt.Sprintf("    batches: [%q]\n", disperser))
	hot := common.HexToAddress(c.address("hot", ""))
	chain, node, both := newDisperseChain(t, hot), c.dial(c.Nodes[0], ""), []common.Address{customer, other}
	ids := object{"withdrawals": []object{{"withdrawal_id": "w2", "to": other}, {"withdrawal_id": "w1", "to": customer}}}
	coins, units, none := disperseEtherData(both, []*big.Int{ether(1), ether(2)}), []*big.Int{big.NewInt(10e6), big.NewInt(20e6)}, new(big.Int)

	chain.mine(node, hot, chain.payment(hot, disperser, ether(3), coins), ids)
	chain.mine(node, hot, chain.payment(hot, token, none, approveData(disperser, big.NewInt(1000e6))))
	chain.mine(node, hot, chain.payment(hot, disperser, none, disperseTokenData(token, []common.Address{customer, customer}, units)))
	for says, call := range map[string]struct {
		value *big.Int
		data  []byte
	}{
		"withdrawal w1 was signed already": {ether(3), coins},
		"the batch pays out":               {ether(4), coins},
		"no limit allows USDC to 0x2222":   {none, disperseTokenData(token, both, units)},
	} {
		if _, err := sign(node, hot, chain.payment(hot, disperser, call.value, call.data), ids); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("%v, want: %s", err, says)
		}
	}

	if chain.balance(customer).Cmp(ether(1)) != 0 || chain.balance(other).Cmp(ether(2)) != 0 || chain.tokenBalance(customer).Int64() != 30e6 {
		t.Errorf("the recipients have %s and %s wei, and %s units", chain.balance(customer), chain.balance(other), chain.tokenBalance(customer))
	}
	for field, want := range map[string]string{"limits.0.spent": "3", "limits.2.spent": "30"} {
		if got := c.line("conclave wallet show hot --field " + field); got != want {
			t.Errorf("%s is %s, want %s", field, got, want)
		}
	}
}
