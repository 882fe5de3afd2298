package ethereum

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// TypedData is an EIP-712 message for one contract on one chain.
type TypedData struct {
	ChainID     uint64
	Contract    Address
	PrimaryType string
	Digest      [32]byte // what the key signs
	Fields      []Field  // the whole message, in the order of its types

	Safe       *SafeTransaction // of the type SafeTx
	Allowances []Allowance      // of ERC-2612, DAI, Permit2 and EIP-3009
	Expires    fsm.Time         // of the allowances; zero: never
	Warnings   []string         // as in chain.Decoded
}

// Field is a value of a typed message, such as details.amount. Both strings are printable ASCII.
type Field struct{ Name, Value string }

const domainType = "EIP712Domain"

// domainMembers are those that EIP-712 defines, in its order.
var domainMembers = []member{
	{"name", "string"}, {"version", "string"}, {"chainId", "uint256"}, {"verifyingContract", "address"}, {"salt", "bytes32"},
}

// ParseTypedData reads the argument of eth_signTypedData_v4: an object, or a JSON string that holds one. Every value must be declared
// by its type and every declared one must be given, so nothing is shown that is not signed.
func ParseTypedData(text []byte) (*TypedData, error) {
	const name = "typed data"
	v, err := parseJSON(name, text)
	if inner, quoted := v.token.(string); quoted {
		v, err = parseJSON(name, []byte(inner))
	}
	if err != nil {
		return nil, err
	}
	if v.isString() {
		return nil, invalid(name, "it must be a JSON object")
	}
	if err := v.object("types", "primaryType", "domain", "message"); err != nil {
		return nil, err
	}
	types, err := readTypes(v.get("types"))
	if err != nil {
		return nil, err
	}
	d := new(TypedData)
	separator, err := d.readDomain(types, v.get("domain"))
	if err != nil {
		return nil, err
	}
	if d.PrimaryType, err = v.get("primaryType").text(); err != nil {
		return nil, err
	}
	if _, declared := types[d.PrimaryType]; !declared || d.PrimaryType == domainType {
		return nil, invalid("primaryType", "%.64q is not the name of a message in types", d.PrimaryType)
	}
	message, h := v.get("message"), newHasher(types)
	if d.PrimaryType == "SafeTx" {
		d.Warnings = dropDataGas(types[d.PrimaryType], message)
	}
	sum, err := h.encode(d.PrimaryType, message)
	if err != nil {
		return nil, err
	}
	d.Digest = keccak([]byte{0x19, 0x01}, separator[:], sum[:])
	for _, f := range h.fields {
		d.Fields = append(d.Fields, Field{strings.TrimPrefix(f.Name, "message."), f.Value})
	}
	if err := d.interpret(message); err != nil {
		return nil, err
	}
	return d, nil
}

// readDomain returns the domain separator. Some clients leave the domain's type out, and it then follows from the fields given.
func (d *TypedData) readDomain(types structs, domain value) (separator [32]byte, err error) {
	if domain.members == nil {
		return separator, domain.expected("an object")
	}
	if _, declared := types[domainType]; !declared {
		types[domainType] = slices.DeleteFunc(slices.Clone(domainMembers), func(m member) bool { return !domain.get(m.name).given() })
	}
	for _, m := range types[domainType] {
		if !slices.Contains(domainMembers, m) {
			return separator, invalid("types."+domainType, "EIP-712 defines no member %s %s", m.kind, m.name)
		}
	}
	for _, m := range domainMembers { // go-ethereum writes the members that a domain lacks as empty strings
		if v := domain.get(m.name); (!v.given() || v.token == "") && !slices.Contains(types[domainType], m) {
			delete(domain.members, m.name)
		}
	}
	if d.ChainID, err = domain.get("chainId").chainID(); err != nil {
		return separator, err
	}
	contract := domain.get("verifyingContract")
	if !contract.given() {
		return separator, refused(contract.field, "it is missing, so the signature would not be tied to a contract")
	}
	if d.Contract, err = contract.address(); err != nil {
		return separator, err
	}
	return newHasher(types).encode(domainType, domain)
}

func (d *TypedData) interpret(message value) (err error) {
	switch d.PrimaryType {
	case "SafeTx":
		d.Safe, err = decodeSafeMessage(d.Contract, message)
	case "SafeMessage":
		err = refusedHash("primaryType", d.PrimaryType)
	case "SafeOp":
		err = refused("primaryType", "SafeOp can hide a delegatecall and pays gas from the Safe; sign the typed message SafeTx instead")
	default:
		d.Allowances, err = allowances(d.PrimaryType, d.Contract, message)
		if len(d.Allowances) > 0 {
			d.Expires = lastDeadline(message)
		}
	}
	return err
}
