package wallets

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"strings"
	"testing"

	"github.com/ethereum/go-ethereum/accounts"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/common/hexutil"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/signer/core/apitypes"
	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/internal/seed/property"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
)

// object is a JSON object, whose members have every type.
type object = map[string]any

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func drawBytes(t *rapid.T, least, most int) []byte {
	return rapid.SliceOfN(rapid.Byte(), least, most).Draw(t, "bytes")
}

// drawNumber gives every length up to size bytes the same weight, since RLP drops leading zeros.
func drawNumber(t *rapid.T, size int) *big.Int {
	n := rapid.IntRange(0, size).Draw(t, "length")
	return new(big.Int).SetBytes(drawBytes(t, n, n))
}

func drawAddress(t *rapid.T) common.Address { return common.Address(drawBytes(t, 20, 20)) }

// drawData favours the lengths at which RLP changes its form.
func drawData(t *rapid.T) []byte {
	size := rapid.OneOf(rapid.IntRange(0, 300), rapid.SampledFrom([]int{1, 55, 56, 255, 256, 65535, 65536})).Draw(t, "size")
	return bytes.Repeat(drawBytes(t, 1, 3), size)[:size]
}

func drawTransaction(t *rapid.T, chain *big.Int) *types.Transaction {
	nonce, gas := rapid.Uint64Max(math.MaxUint64-1).Draw(t, "nonce"), rapid.Uint64().Draw(t, "gas")
	amount, price, data := drawNumber(t, 32), drawNumber(t, 32), drawData(t)
	to := new(drawAddress(t))
	if len(data) > 0 && rapid.Bool().Draw(t, "creation") {
		to = nil
	}
	list := types.AccessList{}
	for range rapid.IntRange(0, 3).Draw(t, "accesses") {
		keys := make([]common.Hash, rapid.IntRange(0, 3).Draw(t, "keys"))
		for i := range keys {
			keys[i] = common.BigToHash(drawNumber(t, 32))
		}
		list = append(list, types.AccessTuple{Address: drawAddress(t), StorageKeys: keys})
	}
	tip := new(big.Int).Rsh(price, rapid.UintMax(256).Draw(t, "tip"))
	return types.NewTx([]types.TxData{
		&types.LegacyTx{Nonce: nonce, GasPrice: price, Gas: gas, To: to, Value: amount, Data: data},
		&types.AccessListTx{ChainID: chain, Nonce: nonce, GasPrice: price, Gas: gas, To: to, Value: amount, Data: data, AccessList: list},
		&types.DynamicFeeTx{
			ChainID: chain, Nonce: nonce, GasTipCap: tip, GasFeeCap: price, Gas: gas, To: to, Value: amount, Data: data, AccessList: list,
		},
	}[rapid.IntRange(0, 2).Draw(t, "type")])
}

// arguments are what geth's own client of an external signer sends for a transaction.
func arguments(from common.Address, chain *big.Int, tx *types.Transaction) apitypes.SendTxArgs {
	args := apitypes.SendTxArgs{
		From: common.NewMixedcaseAddress(from), ChainID: (*hexutil.Big)(chain), Nonce: hexutil.Uint64(tx.Nonce()),
		Gas: hexutil.Uint64(tx.Gas()), Value: hexutil.Big(*tx.Value()), Input: new(hexutil.Bytes(tx.Data())),
	}
	if tx.To() != nil {
		args.To = new(common.NewMixedcaseAddress(*tx.To()))
	}
	if tx.Type() == types.DynamicFeeTxType {
		args.MaxFeePerGas, args.MaxPriorityFeePerGas = (*hexutil.Big)(tx.GasFeeCap()), (*hexutil.Big)(tx.GasTipCap())
	} else {
		args.GasPrice = (*hexutil.Big)(tx.GasPrice())
	}
	if tx.Type() != types.LegacyTxType {
		args.AccessList = new(append(types.AccessList{}, tx.AccessList()...))
	}
	return args
}

func transactionsAgree(t *rapid.T) {
	chain := new(big.Int).SetUint64(rapid.Uint64Min(1).Draw(t, "chain"))
	theirs, signer := drawTransaction(t, chain), types.LatestSignerForChainID(chain)
	ours, err := ethereum.ParseTransaction(must(json.Marshal(new(arguments(drawAddress(t), chain, theirs)))))
	if err != nil {
		t.Fatal(err)
	}
	if ours.Digest() != signer.Hash(theirs) {
		t.Fatalf("the digest is %x, and geth's is %x", ours.Digest(), signer.Hash(theirs))
	}
	signature := append(drawNumber(t, 32).FillBytes(make([]byte, 32)), drawNumber(t, 32).FillBytes(make([]byte, 32))...)
	signature = append(signature, rapid.ByteMax(1).Draw(t, "parity"))
	signed := must(theirs.WithSignature(signer, signature))
	raw, hash, err := ours.Signed(signature)
	if want := must(signed.MarshalBinary()); err != nil || !bytes.Equal(raw, want) || hash != signed.Hash() {
		t.Fatalf("the transaction is %x (%v), and geth's is %x", raw, err, want)
	}
	if cost := new(big.Int).Add(ours.MaxFee(), ours.Value); cost.Cmp(theirs.Cost()) != 0 || ours.Size() < len(raw) {
		t.Fatalf("the cost is %s, and geth's is %s; the size %d is to bound %d", cost, theirs.Cost(), ours.Size(), len(raw))
	}
	if ours.To != nil && ours.To.String() != theirs.To().Hex() {
		t.Fatalf("the address is %s, and geth's is %s", ours.To, theirs.To())
	}
	if digest, err := ethereum.MessageDigest(ours.Data); err == nil && !bytes.Equal(digest[:], accounts.TextHash(ours.Data)) {
		t.Fatalf("the digest of the data as a message is %x", digest)
	}
}

// structNames are out of alphabetical order, because EIP-712 sorts them. A struct refers only to later ones.
var structNames = []string{"Order", "Zone", "Item", "Item2", "Asset"}

func drawType(t *rapid.T, later []string) string {
	size := rapid.IntRange(1, 32).Draw(t, "size")
	kinds := []string{"address", "bool", "string", "bytes", fmt.Sprint("bytes", size), fmt.Sprint("uint", 8*size), fmt.Sprint("int", 8*size)}
	kind := rapid.SampledFrom(append(later[:len(later):len(later)], kinds...)).Draw(t, "kind")
	return kind + rapid.SampledFrom([]string{"", "", "[]", "[2]", "[][]", "[1][]"}).Draw(t, "array")
}

// drawValue returns a JSON value of any type.
func drawValue(t *rapid.T, declared apitypes.Types, kind string) any {
	var size int
	if open := strings.LastIndex(kind, "["); open >= 0 {
		if _, err := fmt.Sscanf(kind[open:], "[%d]", &size); err != nil {
			size = rapid.IntRange(0, 2).Draw(t, "items")
		}
		items := make([]any, size)
		for i := range items {
			items[i] = drawValue(t, declared, kind[:open])
		}
		return items
	}
	family := strings.TrimRight(kind, "0123456789")
	_, _ = fmt.Sscan(kind[len(family):], &size) // a type without a size has none to read
	switch family {
	case "address":
		return drawAddress(t)
	case "bool":
		return rapid.Bool().Draw(t, "bool")
	case "string":
		return rapid.String().Draw(t, "string")
	case "bytes":
		if size == 0 {
			return hexutil.Bytes(drawBytes(t, 0, 70))
		}
		return hexutil.Bytes(drawBytes(t, size, size))
	case "uint":
		return fmt.Sprintf(rapid.SampledFrom([]string{"%d", "%#x"}).Draw(t, "base"), drawNumber(t, size/8))
	case "int":
		n := drawNumber(t, size/8)
		if n.Rsh(n, 1); rapid.Bool().Draw(t, "negative") {
			n.Not(n)
		}
		return n.String()
	}
	members := object{}
	for _, m := range declared[kind] {
		members[m.Name] = drawValue(t, declared, m.Type)
	}
	return members
}

func typedDataAgrees(t *rapid.T) {
	declared := apitypes.Types{}
	for i, name := range structNames {
		for j := range rapid.IntRange(1, 3).Draw(t, "members") {
			declared[name] = append(declared[name], apitypes.Type{Name: fmt.Sprint("m", 9-j), Type: drawType(t, structNames[i+1:])})
		}
	}
	domain := object{}
	for _, m := range []struct {
		apitypes.Type
		value    string
		required bool
	}{
		{apitypes.Type{Name: "name", Type: "string"}, rapid.StringN(1, 9, -1).Draw(t, "name"), false},
		{apitypes.Type{Name: "version", Type: "string"}, "2", false},
		{apitypes.Type{Name: "chainId", Type: "uint256"}, fmt.Sprint(rapid.Uint64Min(1).Draw(t, "chain")), true},
		{apitypes.Type{Name: "verifyingContract", Type: "address"}, drawAddress(t).Hex(), true},
		{apitypes.Type{Name: "salt", Type: "bytes32"}, hexutil.Encode(drawBytes(t, 32, 32)), false},
	} {
		if m.required || rapid.Bool().Draw(t, "present") {
			declared["EIP712Domain"], domain[m.Name] = append(declared["EIP712Domain"], m.Type), m.value
		}
	}
	primary := rapid.SampledFrom(structNames).Draw(t, "primary")
	document := object{"types": declared, "primaryType": primary, "domain": domain, "message": drawValue(t, declared, primary)}
	text := must(json.Marshal(document))
	var theirs apitypes.TypedData
	if err := json.Unmarshal(text, &theirs); err != nil {
		t.Fatal(err)
	}
	want, _, err := apitypes.TypedDataAndHash(theirs)
	if err != nil {
		t.Fatalf("geth refuses %s: %v", text, err)
	}
	delete(declared, "EIP712Domain")
	for _, text := range [][]byte{text, must(json.Marshal(theirs)), must(json.Marshal(document))} {
		ours, err := ethereum.ParseTypedData(text)
		if err != nil && strings.Contains(err.Error(), "at most 8192 values") {
			t.Skip("past our size limit, which geth does not have")
		}
		if err != nil || !bytes.Equal(ours.Digest[:], want) {
			t.Fatalf("%s: got %+v, %v; geth's digest is %x", text, ours, err, want)
		}
	}
}

func TestTransactionsAgreeWithGeth(t *testing.T) { property.Check(t, transactionsAgree) }

func TestTypedDataAgreesWithGeth(t *testing.T) { property.Check(t, typedDataAgrees) }

// seed gives the fuzzer enough bytes for a whole case to start from.
func seed(f *testing.F) {
	for i := range byte(8) {
		var stream []byte
		for block := []byte{i}; len(stream) < 16<<10; stream = append(stream, block...) {
			block = accounts.TextHash(block)
		}
		f.Add(stream)
	}
}

func FuzzTransactionsAgreeWithGeth(f *testing.F) {
	seed(f)
	f.Fuzz(rapid.MakeFuzz(transactionsAgree))
}

func FuzzTypedDataAgreesWithGeth(f *testing.F) {
	seed(f)
	f.Fuzz(rapid.MakeFuzz(typedDataAgrees))
}
