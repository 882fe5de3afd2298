package solana

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math/big"
	"slices"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/fsm"
)

// The chain's prices, in lamports.
const (
	signatureFee = 5000
	// accountRent makes a token account of 165 bytes exempt from rent. Its owner can take that by closing it, so it counts as a fee.
	accountRent = 2_039_280
	// accountRent2022 is that of 256 bytes. The mint decides which extensions a new account of Token-2022 has, and the node cannot see it.
	accountRent2022 = 2_672_640

	maxUnits   = 1_400_000 // of a transaction
	microUnits = 1_000_000 // a unit's price is in millionths of a lamport
)

// The first bytes of the instructions that the decoder tells apart.
var (
	systemTransfer   = []byte{2, 0, 0, 0}
	advanceNonce     = []byte{4, 0, 0, 0}
	uncheckedTokens  = []byte{3}
	transferChecked  = []byte{12}
	createPlain      = []byte{0} // or no data at all
	createIdempotent = []byte{1}
	requestHeap      = []byte{1}
	setUnitLimit     = []byte{2}
	setUnitPrice     = []byte{3}
	setDataLimit     = []byte{4}
)

// effects are all that a message does.
type effects struct {
	*message
	payer      address
	rescue     bool // as in chain.Request
	transfers  []transfer
	references []address
	created    []creation
	memo       []byte
	// These are nil unless an instruction sets them. The heap is paid from the unit limit, and the data limit costs nothing.
	unitLimit, unitPrice, heap, dataLimit *uint64
}

type transfer struct {
	to       address // for a token, it is a token account
	token    *token  // nil: SOL
	amount   uint64
	decimals uint32
}

// creation is a token account that is created unless it exists.
type creation struct {
	account, owner address
	rent           int64
}

// interpret accounts for every instruction of a message whose only signer is the payer.
func interpret(m *message, rescue bool) (*effects, error) {
	e := &effects{message: m, payer: m.accounts[0], rescue: rescue}
	for i, in := range m.instructions {
		if err := e.add(in); err != nil {
			return nil, fmt.Errorf("%w (instruction %d)", err, i+1)
		}
	}
	if len(e.transfers) == 0 {
		return nil, refused("the message has no transfer")
	}
	for _, c := range e.created {
		if !slices.ContainsFunc(e.transfers, func(t transfer) bool { return t.token != nil && t.to == c.account }) {
			return nil, refused("the message creates a token account for %s, and transfers no tokens to it", c.owner)
		}
	}
	return e, nil
}

func (in instruction) is(program address, tag []byte) bool {
	return in.program == program && bytes.HasPrefix(in.data, tag)
}

// has refuses accounts and data beyond those that are understood.
func (in instruction) has(name string, accounts, size int) error {
	if len(in.accounts) != accounts || len(in.data) != size {
		const format = "%s must have %d accounts and %d bytes of data, and not %d and %d"
		return refused(format, name, accounts, size, len(in.accounts), len(in.data))
	}
	return nil
}

// takeReferences returns a transfer without the accounts that follow those which its program reads. A recipient finds a payment by
// them, as in Solana Pay. Some libraries also repeat the signer there.
func (e *effects) takeReferences(in instruction, name string, accounts int) (instruction, error) {
	if len(in.accounts) <= accounts {
		return in, nil
	}
	for _, a := range in.accounts[accounts:] {
		switch {
		case a == e.payer:
		case in.program == token2022Program:
			return in, refused("%s of Token-2022 must have %d accounts, because it passes any others to the token's hook", name, accounts)
		case !slices.Contains(e.accounts[len(e.accounts)-e.readOnly:], a):
			return in, refused("%s has %d accounts, and only read-only references may follow them, but %s is writable", name, accounts, a)
		case !slices.Contains(e.references, a):
			e.references = append(e.references, a)
		}
	}
	in.accounts = in.accounts[:accounts]
	return in, nil
}

func (e *effects) add(in instruction) error {
	switch {
	case in.is(systemProgram, systemTransfer):
		return e.addTransfer(in)
	case in.is(tokenProgram, transferChecked), e.rescue && in.is(token2022Program, transferChecked):
		return e.addTokens(in)
	case in.is(accountProgram, createIdempotent):
		return e.addCreation(in, "CreateIdempotent")
	case in.is(accountProgram, createPlain), in.program == accountProgram && len(in.data) == 0:
		return e.addCreation(in, "Create")
	case in.is(budgetProgram, requestHeap):
		if err := e.setBudget(in, "RequestHeapFrame", 4, &e.heap); err != nil {
			return err
		}
		return checkHeap(*e.heap)
	case in.is(budgetProgram, setDataLimit):
		return e.setBudget(in, "SetLoadedAccountsDataSizeLimit", 4, &e.dataLimit)
	case in.is(budgetProgram, setUnitLimit):
		return e.setBudget(in, "SetComputeUnitLimit", 4, &e.unitLimit)
	case in.is(budgetProgram, setUnitPrice):
		return e.setBudget(in, "SetComputeUnitPrice", 8, &e.unitPrice)
	case in.program == memoProgram:
		return e.setMemo(in)
	}
	return in.refusal()
}

// refusal says what to use instead, where an honest client has an alternative.
func (in instruction) refusal() error {
	switch {
	case in.is(systemProgram, advanceNonce):
		return refused("a durable nonce keeps a signature valid indefinitely; use a recent blockhash")
	case in.is(tokenProgram, uncheckedTokens):
		return refused("the Token program's Transfer does not name the mint; use TransferChecked")
	case in.program == token2022Program:
		return errToken2022
	case in.program == systemProgram:
		return refused("of the System program, only Transfer is allowed")
	case in.program == tokenProgram:
		return refused("of the Token program, only TransferChecked is allowed")
	case in.program == accountProgram:
		return refused("of the Associated Token Account program, only CreateIdempotent and Create are allowed")
	case in.program == budgetProgram:
		return refused("of the Compute Budget program, only SetComputeUnitLimit, SetComputeUnitPrice, RequestHeapFrame and " +
			"SetLoadedAccountsDataSizeLimit are allowed")
	}
	return refused("the node cannot tell what the program %s does", in.program)
}

var errToken2022 = refused("a token of Token-2022 can have hooks and fees that the node cannot see, " +
	"so only a rescue moves it, with TransferChecked")

func (e *effects) addTransfer(in instruction) error {
	in, err := e.takeReferences(in, "Transfer", 2)
	if err = cmp.Or(err, in.has("Transfer", 2, 12)); err != nil {
		return err
	}
	if from := in.accounts[0]; from != e.payer {
		return refused("the transfer is from %s, and not from the wallet", from)
	}
	e.transfers = append(e.transfers, transfer{to: in.accounts[1], amount: binary.LittleEndian.Uint64(in.data[4:])})
	return nil
}

func (e *effects) addTokens(in instruction) error {
	in, err := e.takeReferences(in, "TransferChecked", 4)
	if err = cmp.Or(err, in.has("TransferChecked", 4, 10)); err != nil {
		return err
	}
	source, paid, to, authority := in.accounts[0], token{in.program, in.accounts[1]}, in.accounts[2], in.accounts[3]
	if own := paid.account(e.payer); source != own || authority != e.payer {
		return refused("tokens must come from the wallet's associated token account %s, with the wallet as their owner", own)
	}
	amount := binary.LittleEndian.Uint64(in.data[1:])
	e.transfers = append(e.transfers, transfer{to: to, token: &paid, amount: amount, decimals: uint32(in.data[9])})
	return nil
}

func (e *effects) addCreation(in instruction, name string) error {
	if len(in.accounts) == 7 && in.accounts[6] == rentSysvar {
		in.accounts = in.accounts[:6]
	}
	if err := in.has(name, 6, min(len(in.data), 1)); err != nil {
		return err
	}
	c, held := creation{owner: in.accounts[2], rent: accountRent}, token{tokenProgram, in.accounts[3]}
	if in.accounts[5] == token2022Program {
		if !e.rescue {
			return errToken2022
		}
		held.program, c.rent = token2022Program, accountRent2022
	}
	c.account = held.account(c.owner)
	if !slices.Equal(in.accounts, []address{e.payer, c.account, c.owner, held.mint, systemProgram, held.program}) {
		return refused("%s must be paid by the wallet, and create %s, the associated token account of %s", name, c.account, c.owner)
	}
	e.created = append(e.created, c)
	return nil
}

func (e *effects) setBudget(in instruction, name string, size int, value **uint64) error {
	switch err := in.has(name, 0, 1+size); {
	case err != nil:
		return err
	case e.isV1():
		return invalid("%s has no effect in a message of version 1, which has settings for its fee", name)
	case *value != nil:
		return invalid("the message has %s twice", name)
	}
	r := reader{rest: in.data[1:]}
	*value = new(r.number(size))
	return nil
}

func (e *effects) setMemo(in instruction) error {
	switch {
	case e.memo != nil:
		return refused("the message has more than one memo")
	case len(in.data) == 0 || len(in.data) > fsm.MaxMemo || !utf8.Valid(in.data):
		return invalid("a memo is 1 to %d bytes of text in UTF-8", fsm.MaxMemo)
	case slices.ContainsFunc(in.accounts, func(a address) bool { return a != e.payer }):
		return refused("a memo can name no other account than the wallet")
	}
	e.memo = in.data
	return nil
}

// fee is the most that the message costs beside its transfers.
func (e *effects) fee() *big.Int {
	fee := new(big.Int).SetUint64(e.priorityFee)
	if e.unitPrice != nil {
		units := uint64(maxUnits) // the default depends on the instructions and has changed before, but it is never more
		if e.unitLimit != nil {
			units = min(units, *e.unitLimit)
		}
		fee.SetUint64(*e.unitPrice).Mul(fee, new(big.Int).SetUint64(units))
		fee.Add(fee, big.NewInt(microUnits-1)).Div(fee, big.NewInt(microUnits))
	}
	for _, c := range e.created {
		fee.Add(fee, big.NewInt(c.rent))
	}
	return fee.Add(fee, big.NewInt(signatureFee))
}
