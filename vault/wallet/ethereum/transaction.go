package ethereum

import (
	"bytes"
	"cmp"
	"math"
	"math/big"
	"slices"
)

// The transaction types of EIP-2718.
const (
	TypeLegacy     = 0 // with the chain id of EIP-155
	TypeAccessList = 1 // EIP-2930
	TypeDynamicFee = 2 // EIP-1559

	typeBlob    = 3 // EIP-4844
	typeSetCode = 4 // EIP-7702
)

// Transaction is an unsigned transaction. Amounts are in wei.
type Transaction struct {
	Type                uint8
	ChainID, Nonce, Gas uint64
	From                *Address // nil if the request names none. It is not signed: the caller compares it with the key's address.
	To                  *Address // nil creates a contract
	Value               *big.Int
	FeeCap, Tip         *big.Int // for each unit of gas; before EIP-1559 both are the gas price
	Data                []byte
	AccessList          []Access
	Call                Call // what To, Value and Data do
}

// Access is an entry of an access list.
type Access struct {
	Address     Address
	StorageKeys [][32]byte
}

// ParseTransaction reads the object that eth_signTransaction takes. A null field counts as absent. The node contacts no chain, so the
// chain id, nonce, gas and fees must all be given.
func ParseTransaction(text []byte) (*Transaction, error) {
	v, err := parseJSON("transaction", text)
	if err != nil {
		return nil, err
	}
	if v.isString() {
		return nil, invalid("transaction", "it must be a JSON object")
	}
	if list := v.get("authorizationList"); list.given() {
		return nil, refusedDelegation(list)
	}
	err = v.object("type", "chainId", "from", "to", "nonce", "gas", "value", "data", "input",
		"gasPrice", "maxFeePerGas", "maxPriorityFeePerGas", "accessList", "authorizationList")
	if err != nil {
		return nil, err
	}
	t := new(Transaction)
	for _, read := range []func(value) error{t.readType, t.readNumbers, t.readFees, t.readAddresses, t.readData, t.readAccessList} {
		if err := read(v); err != nil {
			return nil, err
		}
	}
	if t.To == nil {
		t.Call = Call{Kind: Creation, Value: t.Value, Data: t.Data}
	} else if t.Call, err = decodeCall("data", *t.To, t.Value, t.Data, 0); err != nil {
		return nil, err
	}
	return t, nil
}

func refusedDelegation(v value) error {
	return refused(v.field, "an EIP-7702 transaction gives a contract control of the account")
}

// readType infers the type from the fields, and checks it against a stated one.
func (t *Transaction) readType(v value) error {
	switch {
	case v.get("maxFeePerGas").given() || v.get("maxPriorityFeePerGas").given():
		t.Type = TypeDynamicFee
	case v.get("accessList").given():
		t.Type = TypeAccessList
	}
	field := v.get("type")
	if !field.given() {
		return nil
	}
	stated, err := field.uint64()
	switch {
	case err != nil:
		return err
	case stated == typeSetCode:
		return refusedDelegation(field)
	case stated >= typeBlob:
		return refused(field.field, "type %d is not supported; use 0, 1 or 2", stated)
	case stated < uint64(t.Type):
		return invalid(field.field, "it is %d, but the transaction has fields of type %d", stated, t.Type)
	}
	t.Type = uint8(stated)
	return nil
}

func (t *Transaction) readNumbers(v value) (err error) {
	if t.ChainID, err = v.get("chainId").chainID(); err != nil {
		return err
	}
	if t.Nonce, err = v.get("nonce").uint64(); err != nil {
		return err
	}
	if t.Nonce == math.MaxUint64 {
		return invalid("nonce", "it must be below 2^64 - 1 (EIP-2681)")
	}
	if t.Gas, err = v.get("gas").uint64(); err != nil {
		return err
	}
	t.Value = new(big.Int)
	if amount := v.get("value"); amount.given() {
		t.Value, err = amount.unsigned(256)
	}
	return err
}

func (t *Transaction) readFees(v value) (err error) {
	price := v.get("gasPrice")
	if t.Type != TypeDynamicFee {
		if !price.given() {
			return price.expected("it, or maxFeePerGas with maxPriorityFeePerGas")
		}
		t.FeeCap, err = price.unsigned(256)
		t.Tip = t.FeeCap
		return err
	}
	if price.given() {
		return invalid(price.field, "an EIP-1559 transaction has maxFeePerGas and maxPriorityFeePerGas instead")
	}
	if t.FeeCap, err = v.get("maxFeePerGas").unsigned(256); err != nil {
		return err
	}
	if t.Tip, err = v.get("maxPriorityFeePerGas").unsigned(256); err != nil {
		return err
	}
	if t.Tip.Cmp(t.FeeCap) > 0 {
		return invalid("maxPriorityFeePerGas", "it is above maxFeePerGas")
	}
	return nil
}

func (t *Transaction) readAddresses(v value) error {
	var fromErr, toErr error
	t.From, fromErr = optionalAddress(v.get("from"))
	t.To, toErr = optionalAddress(v.get("to"))
	return cmp.Or(fromErr, toErr)
}

func optionalAddress(v value) (*Address, error) {
	if !v.given() {
		return nil, nil
	}
	a, err := v.address()
	return &a, err
}

func (t *Transaction) readData(v value) (err error) {
	data, input := v.get("data"), v.get("input")
	if data.given() {
		if t.Data, err = data.bytes(); err != nil {
			return err
		}
	}
	if input.given() {
		other, err := input.bytes()
		if err != nil {
			return err
		}
		if data.given() && !bytes.Equal(other, t.Data) {
			return invalid(input.field, "it differs from data; give only one of them")
		}
		t.Data = other
	}
	if t.To == nil && len(t.Data) == 0 {
		return invalid("to", "it is missing, and there is no data to create a contract from")
	}
	return nil
}

func (t *Transaction) readAccessList(v value) error {
	list := v.get("accessList")
	if !list.given() {
		return nil
	}
	entries, err := list.array()
	if err != nil {
		return err
	}
	for _, entry := range entries {
		access, err := readAccess(entry)
		if err != nil {
			return err
		}
		t.AccessList = append(t.AccessList, access)
	}
	return nil
}

func readAccess(v value) (a Access, err error) {
	if err := v.object("address", "storageKeys"); err != nil {
		return a, err
	}
	if a.Address, err = v.get("address").address(); err != nil {
		return a, err
	}
	keys, err := v.get("storageKeys").array()
	if err != nil {
		return a, err
	}
	for _, key := range keys {
		b, err := key.bytes()
		if err != nil || len(b) != wordSize {
			return a, key.expected("0x and 64 hex digits")
		}
		a.StorageKeys = append(a.StorageKeys, [wordSize]byte(b))
	}
	return a, nil
}

// MaxFee is the most that the transaction can pay for gas. A rollup may charge for its Size as well.
func (t *Transaction) MaxFee() *big.Int {
	return new(big.Int).Mul(new(big.Int).SetUint64(t.Gas), t.FeeCap)
}

// Size is an upper bound of the signed transaction's length in bytes.
func (t *Transaction) Size() int {
	longest := bytes.Repeat([]byte{0xff}, wordSize)
	return len(t.encode(t.v(1), rlpBytes(longest), rlpBytes(longest)))
}

// Digest is what the key signs.
func (t *Transaction) Digest() [32]byte {
	if t.Type == TypeLegacy {
		return keccak(t.encode(rlpUint(t.ChainID), rlpUint(0), rlpUint(0)))
	}
	return keccak(t.encode())
}

// Signed attaches a recoverable signature of Digest. It returns the bytes for eth_sendRawTransaction, and their hash.
func (t *Transaction) Signed(signature []byte) (raw []byte, hash [32]byte, err error) {
	if err := checkSignature(signature); err != nil {
		return nil, hash, err
	}
	raw = t.encode(t.v(signature[64]), rlpNumber(signature[:32]), rlpNumber(signature[32:64]))
	return raw, keccak(raw), nil
}

// v encodes the signature's parity, which EIP-155 combines with the chain id.
func (t *Transaction) v(parity byte) []byte {
	v := big.NewInt(int64(parity))
	if t.Type == TypeLegacy {
		chain := new(big.Int).SetUint64(t.ChainID)
		v.Add(v, big.NewInt(35)).Add(v, chain).Add(v, chain)
	}
	return rlpBig(v)
}

// encode returns the transaction with the given encoded items after its own.
func (t *Transaction) encode(last ...[]byte) []byte {
	var to []byte
	if t.To != nil {
		to = t.To[:]
	}
	common := [][]byte{rlpBig(t.FeeCap), rlpUint(t.Gas), rlpBytes(to), rlpBig(t.Value), rlpBytes(t.Data)}
	if t.Type == TypeLegacy {
		return rlpList(slices.Concat([][]byte{rlpUint(t.Nonce)}, common, last)...)
	}
	first := [][]byte{rlpUint(t.ChainID), rlpUint(t.Nonce)}
	if t.Type == TypeDynamicFee {
		first = append(first, rlpBig(t.Tip))
	}
	return append([]byte{t.Type}, rlpList(slices.Concat(first, common, [][]byte{t.encodeAccessList()}, last)...)...)
}

func (t *Transaction) encodeAccessList() []byte {
	entries := make([][]byte, len(t.AccessList))
	for i, a := range t.AccessList {
		keys := make([][]byte, len(a.StorageKeys))
		for j, key := range a.StorageKeys {
			keys[j] = rlpBytes(key[:])
		}
		entries[i] = rlpList(rlpBytes(a.Address[:]), rlpList(keys...))
	}
	return rlpList(entries...)
}
