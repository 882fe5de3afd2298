package wallets

import (
	"encoding/binary"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"testing"

	"github.com/ethereum/go-ethereum/accounts/abi"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/core/vm"
	"github.com/ethereum/go-ethereum/crypto"
	"github.com/ethereum/go-ethereum/ethclient/simulated"

	"github.com/conclave-vault/conclave/interop/rig"
)

var (
	// disperser is the address of the batch contract on a chain from newDisperseChain.
	disperser = common.HexToAddress("0x4444444444444444444444444444444444444444")

	disperseABI = must(abi.JSON(strings.NewReader(`[
		{"type": "function", "name": "disperseEther", "inputs": [{"type": "address[]"}, {"type": "uint256[]"}]},
		{"type": "function", "name": "disperseToken", "inputs": [{"type": "address"}, {"type": "address[]"}, {"type": "uint256[]"}]},
		{"type": "function", "name": "approve", "inputs": [{"type": "address"}, {"type": "uint256"}]},
		{"type": "function", "name": "transfer", "inputs": [{"type": "address"}, {"type": "uint256"}]},
		{"type": "function", "name": "transferFrom", "inputs": [{"type": "address"}, {"type": "address"}, {"type": "uint256"}]}
	]`)))
)

// disperseEtherData is the data of a call that pays from the ether sent with it. The contract returns the rest to the caller.
func disperseEtherData(recipients []common.Address, amounts []*big.Int) []byte {
	return must(disperseABI.Pack("disperseEther", recipients, amounts))
}

// disperseTokenData is the data of a call that pays from the caller's tokens. The contract needs an allowance: see approveData.
func disperseTokenData(token common.Address, recipients []common.Address, amounts []*big.Int) []byte {
	return must(disperseABI.Pack("disperseToken", token, recipients, amounts))
}

func approveData(spender common.Address, amount *big.Int) []byte {
	return must(disperseABI.Pack("approve", spender, amount))
}

// newDisperseChain is newChain with the batch contract, and with a token that checks balances and allowances.
// Ether for a new account costs about 200,000 gas there, so a payment can reach only two new recipients.
func newDisperseChain(t *testing.T, funded ...common.Address) chain {
	balances := map[common.Hash]common.Hash{}
	genesis := types.GenesisAlloc{
		token:     {Code: checkedTokenCode(), Storage: balances, Balance: new(big.Int)},
		disperser: {Code: disperseCode(), Balance: new(big.Int)},
	}
	for _, a := range funded {
		genesis[a], balances[common.BytesToHash(a[:])] = types.Account{Balance: ether(100)}, common.BigToHash(big.NewInt(1000e6))
	}
	c := chain{simulated.NewBackend(genesis), t}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (c chain) tokenBalance(of common.Address) *big.Int {
	return new(big.Int).SetBytes(must(c.Client().StorageAt(c.t.Context(), token, common.BytesToHash(of[:]), nil)))
}

// disperseCode pays all recipients or reverts. The index of the current recipient is in memory at 256.
func disperseCode() []byte {
	// An array is named by the place of its offset in the call's data.
	length := func(array int) string { return fmt.Sprintf(" %d CALLDATALOAD 4 ADD CALLDATALOAD ", array) }
	item := func(array int) string {
		return fmt.Sprintf(" %d CALLDATALOAD 36 ADD 256 MLOAD 32 MUL ADD CALLDATALOAD ", array)
	}
	each := func(label string, recipients, amounts int, pay string) string {
		return length(recipients) + length(amounts) + "EQ ISZERO @fail JUMPI " +
			label + ":" + length(recipients) + "256 MLOAD EQ @refund JUMPI " +
			pay + " ISZERO @fail JUMPI 256 MLOAD 1 ADD 256 MSTORE @" + label + " JUMP "
	}
	sendEther := "0 0 0 0" + item(36) + item(4) + "GAS CALL"
	sendToken := "#transferFrom 0 MSTORE CALLER 32 MSTORE" + item(36) + "64 MSTORE" + item(68) + "96 MSTORE " +
		"32 128 100 28 0 4 CALLDATALOAD GAS CALL 128 MLOAD AND"
	return assemble(dispatch("disperseEther", "disperseToken") + `
		disperseEther: ` + each("nextEther", 4, 36, sendEther) + `
		disperseToken: CALLVALUE @fail JUMPI ` + each("nextToken", 36, 68, sendToken) + `
		refund: 0 0 0 0 SELFBALANCE CALLER GAS CALL ISZERO @fail JUMPI STOP`)
}

// checkedTokenCode stores a balance under its address, as tokenCode does, and an allowance under the hash of its owner and spender.
func checkedTokenCode() []byte {
	const debit = " DUP2 DUP2 SLOAD LT @fail JUMPI SWAP1 DUP2 SLOAD SUB SWAP1 SSTORE " // takes an amount, and above it a storage slot
	return assemble(dispatch("approve", "transfer", "transferFrom") + `
		approve:      CALLER 0 MSTORE 4 CALLDATALOAD 32 MSTORE 36 CALLDATALOAD 64 0 KECCAK256 SSTORE @true JUMP
		transfer:     36 CALLDATALOAD 4 CALLDATALOAD CALLER @move JUMP
		transferFrom: 4 CALLDATALOAD 0 MSTORE CALLER 32 MSTORE 68 CALLDATALOAD 64 0 KECCAK256` + debit + `
		              68 CALLDATALOAD 36 CALLDATALOAD 4 CALLDATALOAD
		move:         DUP3 SWAP1` + debit + `DUP1 SLOAD DUP3 ADD SWAP1 SSTORE
		true:         1 0 MSTORE 32 0 RETURN`)
}

// dispatch jumps to the label of the method that is called, and defines the label fail.
func dispatch(methods ...string) (source string) {
	for _, m := range methods {
		source += fmt.Sprintf("0 CALLDATALOAD 224 SHR #%s EQ @%[1]s JUMPI ", m)
	}
	return source + "fail: 0 0 REVERT"
}

// assemble translates opcodes, labels ("name:"), and what is to be pushed: a number, a label ("@name") or a selector ("#method").
func assemble(source string) (code []byte) {
	labels, uses := map[string]uint32{}, map[int]string{}
	push := func(n uint32) { code = binary.BigEndian.AppendUint32(append(code, byte(vm.PUSH4)), n) }
	for word := range strings.FieldsSeq(source) {
		switch op := vm.StringToOp(word); {
		case op.String() == word:
			code = append(code, byte(op))
		case strings.HasSuffix(word, ":"):
			labels[strings.TrimSuffix(word, ":")] = uint32(len(code))
			code = append(code, byte(vm.JUMPDEST))
		case word[0] == '@':
			uses[len(code)+1] = word[1:]
			push(0)
		case word[0] == '#':
			push(binary.BigEndian.Uint32(disperseABI.Methods[word[1:]].ID))
		default:
			push(uint32(must(strconv.ParseUint(word, 10, 32))))
		}
	}
	for at, label := range uses {
		if labels[label] == 0 {
			panic("the label " + label + " is not defined")
		}
		binary.BigEndian.PutUint32(code[at:], labels[label])
	}
	return code
}

func TestTheBatchContractPaysItsRecipients(t *testing.T) {
	key := must(crypto.GenerateKey())
	payer, other := crypto.PubkeyToAddress(key.PublicKey), common.HexToAddress("0x"+strings.Repeat("2", 40))
	chain, recipients := newDisperseChain(t, payer), []common.Address{customer, other, customer}
	coins, units := []*big.Int{ether(1), ether(2), ether(4)}, []*big.Int{big.NewInt(10e6), big.NewInt(20e6), big.NewInt(40e6)}
	none := new(big.Int)
	for _, call := range []struct {
		what     string
		to       common.Address
		value    *big.Int
		data     []byte
		succeeds bool
	}{
		{"too little ether", disperser, ether(6), disperseEtherData(recipients, coins), false},
		{"arrays of different lengths", disperser, ether(7), disperseEtherData(recipients[:2], coins), false},
		{"ether, with some to spare", disperser, ether(9), disperseEtherData(recipients, coins), true},
		{"tokens without an allowance", disperser, none, disperseTokenData(token, recipients, units), false},
		{"an allowance", token, none, approveData(disperser, big.NewInt(100e6)), true},
		{"tokens", disperser, none, disperseTokenData(token, recipients, units), true},
		{"tokens beyond the allowance", disperser, none, disperseTokenData(token, recipients, units), false},
		{"a plain transfer", token, none, must(disperseABI.Pack("transfer", other, big.NewInt(1e6))), true},
		{"a transfer beyond the balance", token, none, must(disperseABI.Pack("transfer", other, big.NewInt(1000e6))), false},
	} {
		tx := must(types.SignTx(chain.payment(payer, call.to, call.value, call.data), types.LatestSignerForChainID(chainID), key))
		rig.Eventually(t, "the pool has seen the last block", func() error { return chain.Client().SendTransaction(t.Context(), tx) })
		chain.Commit()
		var receipt *types.Receipt
		rig.Eventually(t, "the receipt", func() (err error) {
			receipt, err = chain.Client().TransactionReceipt(t.Context(), tx.Hash())
			return err
		})
		if (receipt.Status == types.ReceiptStatusSuccessful) != call.succeeds || receipt.GasUsed == tx.Gas() {
			t.Errorf("%s: the status is %d, after %d gas", call.what, receipt.Status, receipt.GasUsed)
		}
	}
	for account, want := range map[common.Address][2]int64{customer: {5, 50e6}, other: {2, 21e6}, disperser: {0, 0}} {
		if wei, tokens := chain.balance(account), chain.tokenBalance(account); wei.Cmp(ether(want[0])) != 0 || tokens.Int64() != want[1] {
			t.Errorf("%s has %s wei and %s units of the token", account, wei, tokens)
		}
	}
	if wei, tokens := chain.balance(payer), chain.tokenBalance(payer); wei.Cmp(ether(92)) < 0 || tokens.Int64() != 929e6 {
		t.Errorf("the payer has %s wei and %s units of the token", wei, tokens)
	}
}
