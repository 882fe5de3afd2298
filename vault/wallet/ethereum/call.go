package ethereum

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/big"
	"strings"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// Kind says what a call does, as far as its data tells. Whether To really is a token or a Safe is for the wallet's rules to say.
type Kind uint8

// The kinds of call.
const (
	Transfer          Kind = iota + 1 // no data
	TokenTransfer                     // transfer(address,uint256)
	TokenApprove                      // approve(address,uint256)
	TokenIncrease                     // increaseAllowance(address,uint256) or increaseApproval(address,uint256)
	TokenTransferFrom                 // transferFrom(address,address,uint256)
	SafeCall                          // a Safe executes another call
	ContractCall                      // any other data
	Creation                          // no receiver
)

// Call is the effect of a transaction, or of the call inside a Safe transaction.
type Call struct {
	Kind   Kind
	To     Address  // the receiver, token, Safe or contract; zero for Creation
	Value  *big.Int // the wei that go to To, with a call of any kind; never nil
	Data   []byte
	Method string // 0x and the first four bytes of Data, or all of a shorter one; empty for Transfer and Creation

	Recipient Address  // of a token call: the receiver or the spender
	Amount    *big.Int // of a token call, in the token's smallest unit
	Owner     Address  // of TokenTransferFrom

	Safe *SafeTransaction // of SafeCall
}

const (
	wordSize     = 32
	selectorSize = 4
)

var tokenMethods = map[string]Kind{
	selector("transfer(address,uint256)"):             TokenTransfer,
	selector("approve(address,uint256)"):              TokenApprove,
	selector("increaseAllowance(address,uint256)"):    TokenIncrease,
	selector("increaseApproval(address,uint256)"):     TokenIncrease,
	selector("transferFrom(address,address,uint256)"): TokenTransferFrom,
}

func selector(signature string) string {
	sum := keccak([]byte(signature))
	return "0x" + hex.EncodeToString(sum[:selectorSize])
}

var (
	selectorForm  = lazyregexp.New(`^0x[0-9a-fA-F]{8}$`)
	signatureForm = lazyregexp.New(`^[A-Za-z_$][\w$]*(\([a-z0-9,()\[\]]*\))$`)
	typeName      = lazyregexp.New(`[a-z][a-z0-9]*`)
)

// ParseMethod turns a selector, or a signature such as "deposit(uint256)", into the form of Call.Method.
func ParseMethod(text string) (string, error) {
	if selectorForm.MatchString(text) {
		return strings.ToLower(text), nil
	}
	match := signatureForm.FindStringSubmatch(text)
	if match == nil {
		return "", invalid("method", "%.80q is neither 0x and 8 hex digits, nor a signature without spaces such as deposit(uint256)", text)
	}
	for _, name := range typeName.FindAllString(match[1], -1) {
		if _, known := primitives[name]; !known { // an alias such as uint would give the selector of no method
			return "", invalid("method", "%.80q has the unknown type %.20s; write types in full, such as uint256", text, name)
		}
	}
	return selector(text), nil
}

// decodeCall interprets data. Depth counts the Safes that the call is inside.
func decodeCall(field string, to Address, amount *big.Int, data []byte, depth int) (c Call, err error) {
	c = Call{Kind: Transfer, To: to, Value: amount, Data: data}
	if len(data) == 0 {
		return c, nil
	}
	n := min(len(data), selectorSize)
	c.Kind, c.Method = ContractCall, "0x"+hex.EncodeToString(data[:n])
	args := &arguments{field: field, data: data[n:]}
	if kind, is := tokenMethods[c.Method]; is {
		c.Kind = kind
		return c, c.readToken(args)
	}
	if c.Safe, err = decodeSafeCall(c, args, depth); c.Safe != nil {
		c.Kind = SafeCall
	}
	return c, err
}

// readToken demands the exact length, because contracts differ in how they treat missing bytes, surplus bytes and dirty padding.
func (c *Call) readToken(args *arguments) error {
	words := 2
	if c.Kind == TokenTransferFrom {
		words = 3
	}
	if len(args.data) != words*wordSize {
		return invalid(args.field, "the ERC-20 call %s has %d bytes, not %d", c.Method, selectorSize+words*wordSize, len(c.Data))
	}
	if c.Kind == TokenTransferFrom {
		c.Owner = args.address(0)
	}
	c.Recipient, c.Amount = args.address(words-2), args.number(words-1)
	return args.err
}

// arguments reads the words of the contract ABI. After the first error it returns zeros.
type arguments struct {
	field string
	data  []byte
	err   error
}

func (a *arguments) fail(i int, problem string) {
	if a.err == nil {
		a.err = invalid(a.field, "argument %d %s", i+1, problem)
	}
}

func (a *arguments) word(i int) []byte {
	if len(a.data) < (i+1)*wordSize {
		a.fail(i, "is missing")
		return make([]byte, wordSize)
	}
	return a.data[i*wordSize:][:wordSize]
}

func (a *arguments) number(i int) *big.Int { return new(big.Int).SetBytes(a.word(i)) }

func (a *arguments) address(i int) Address {
	word := a.word(i)
	if len(bytes.TrimLeft(word, "\x00")) > len(Address{}) {
		a.fail(i, "is an address, but is not padded with zeros")
	}
	return Address(word[wordSize-len(Address{}):])
}

// bytes follows an offset to a length and its contents.
func (a *arguments) bytes(i int) []byte {
	if offset := a.number(i); offset.Cmp(big.NewInt(int64(len(a.data)-wordSize))) <= 0 {
		rest := a.data[offset.Int64():]
		if length := new(big.Int).SetBytes(rest[:wordSize]); length.Cmp(big.NewInt(int64(len(rest)-wordSize))) <= 0 {
			return rest[wordSize:][:length.Int64()]
		}
	}
	a.fail(i, "points outside the data")
	return nil
}

// String describes the call in one line, in the smallest units.
func (c Call) String() string {
	var text string
	switch c.Kind {
	case Transfer:
		return fmt.Sprintf("send %s wei to %s", c.Value, c.To)
	case TokenTransfer:
		text = fmt.Sprintf("send %s units of token %s to %s", c.Amount, c.To, c.Recipient)
	case TokenApprove:
		text = fmt.Sprintf("allow %s to spend %s units of token %s", c.Recipient, c.Amount, c.To)
	case TokenIncrease:
		text = fmt.Sprintf("allow %s to spend %s more units of token %s", c.Recipient, c.Amount, c.To)
	case TokenTransferFrom:
		text = fmt.Sprintf("send %s units of token %s from %s to %s", c.Amount, c.To, c.Owner, c.Recipient)
	case SafeCall:
		text = c.Safe.String()
	case ContractCall:
		text = fmt.Sprintf("call %s of %s with %s", c.Method, c.To, describeData(c.Data))
	case Creation:
		text = "create a contract from " + describeData(c.Data)
	}
	if c.Value != nil && c.Value.Sign() != 0 {
		text += fmt.Sprintf(", paying it %s wei", c.Value)
	}
	return text
}

// describeData shows a few arguments, such as the new owner of a Safe, and identifies longer data by its hash.
func describeData(data []byte) string {
	if len(data) <= selectorSize+4*wordSize {
		return fmt.Sprintf("%d bytes of data (0x%x)", len(data), data)
	}
	return fmt.Sprintf("%d bytes of data (keccak256 0x%x)", len(data), keccak(data))
}
