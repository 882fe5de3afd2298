package ethereum

import (
	"fmt"
	"math/big"
	"slices"
)

// SafeTransaction is a call that a Safe makes for its owners. It is never a delegatecall, and pays no refund.
type SafeTransaction struct {
	Safe  Address
	Inner Call
	Nonce *big.Int // the Safe's; nil unless this is a typed message
}

// String describes the inner call, and warns of one that changes the Safe itself.
func (s *SafeTransaction) String() string {
	if s.Inner.To == s.Safe && s.Inner.Kind != Transfer {
		return fmt.Sprintf("have Safe %s change its own owners or settings: [%s]", s.Safe, s.Inner)
	}
	return fmt.Sprintf("have Safe %s [%s]", s.Safe, s.Inner)
}

// maxSafes bounds how deep Safes may call Safes.
const maxSafes = 3

var (
	execTransaction      = selector("execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)")
	execFromModule       = selector("execTransactionFromModule(address,uint256,bytes,uint8)")
	execFromModuleReturn = selector("execTransactionFromModuleReturnData(address,uint256,bytes,uint8)")
	approveHash          = selector("approveHash(bytes32)")
)

// safeFields are the parts of a Safe transaction that move funds, wherever they were read from.
type safeFields struct {
	to                         Address
	value, operation, gasPrice *big.Int
	data                       []byte
}

func (f safeFields) decode(field string, safe Address, depth int) (*SafeTransaction, error) {
	switch {
	case f.operation.Sign() != 0:
		return nil, refused(field+".operation", "a delegatecall lets another contract replace the Safe's code and owners")
	case f.gasPrice.Sign() != 0:
		return nil, refused(field+".gasPrice", "a gas refund pays the Safe's funds to anyone; it must be 0")
	case depth == maxSafes:
		return nil, invalid(field, "Safe transactions may be nested at most %d deep", maxSafes)
	}
	inner, err := decodeCall(field+".data", f.to, f.value, f.data, depth+1)
	if err != nil {
		return nil, err
	}
	return &SafeTransaction{Safe: safe, Inner: inner}, nil
}

// decodeSafeCall returns nil for a method that is not a Safe's.
func decodeSafeCall(c Call, args *arguments, depth int) (*SafeTransaction, error) {
	if c.Method == approveHash {
		return nil, refusedHash(args.field, "approveHash")
	}
	if c.Method != execTransaction && c.Method != execFromModule && c.Method != execFromModuleReturn {
		return nil, nil
	}
	f := safeFields{to: args.address(0), value: args.number(1), data: args.bytes(2), operation: args.number(3), gasPrice: new(big.Int)}
	if c.Method == execTransaction {
		f.gasPrice = args.number(6)
	}
	if args.err != nil {
		return nil, args.err
	}
	return f.decode(args.field, c.To, depth)
}

func refusedHash(field, what string) error {
	return refused(field, "%s approves something for a Safe without showing it; sign the typed message SafeTx instead", what)
}

// dropDataGas removes an undeclared dataGas from a SafeTx. It is the former name of baseGas, and safe-eth-py writes both.
func dropDataGas(declared []member, message value) (warnings []string) {
	if slices.ContainsFunc(declared, func(m member) bool { return m.name == "dataGas" }) {
		return nil
	}
	if unused := message.get("dataGas"); unused.given() {
		var r reader
		if stated, signed := r.number(unused), r.number(message.get("baseGas")); r.err != nil || stated.Cmp(signed) != 0 {
			warnings = []string{"the message's dataGas and baseGas disagree, and only baseGas is signed"}
		}
	}
	delete(message.members, "dataGas")
	return warnings
}

// decodeSafeMessage reads the message of type SafeTx.
func decodeSafeMessage(safe Address, message value) (*SafeTransaction, error) {
	var r reader
	f := safeFields{
		to: r.address(message.get("to")), value: r.number(message.get("value")), data: r.bytes(message.get("data")),
		operation: r.number(message.get("operation")), gasPrice: r.number(message.get("gasPrice")),
	}
	nonce := r.number(message.get("nonce"))
	if r.err != nil {
		return nil, r.err
	}
	s, err := f.decode(message.field, safe, 0)
	if err != nil {
		return nil, err
	}
	s.Nonce = nonce
	return s, nil
}
