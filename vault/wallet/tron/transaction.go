package tron

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// The types of contracts that a wallet signs.
const (
	transferType   = 1
	triggerType    = 31
	delegateType   = 57
	undelegateType = 58
)

const (
	typeURL        = "type.googleapis.com/protocol."
	energy         = 1 // among the resources
	transferMethod = "\xa9\x05\x9c\xbb"
	wordSize       = 32
	signatureSize  = 65

	unused  = "which no transfer needs"
	unseen  = "which would pay the contract beside the tokens"
	locking = "which would keep the energy from being taken back"
)

var (
	signedSchema = schema{"Transaction", map[protowire.Number]field{1: blob("raw_data"), 2: blob("signature")}}
	rawSchema    = schema{"raw_data", map[protowire.Number]field{
		1: blob("ref_block_bytes"), 3: number("ref_block_num"), 4: blob("ref_block_hash"), 8: number("expiration"),
		9: refusing("auths", unused), 10: blob("data"), 11: blob("contract"), 12: refusing("scripts", unused), 14: number("timestamp"),
		18: number("fee_limit"),
	}}
	contractSchema = schema{"contract", map[protowire.Number]field{
		1: number("type"), 2: blob("parameter"), 3: refusing("provider", unused), 4: refusing("ContractName", unused),
		5: refusing("Permission_id", "and a wallet signs only with the owner's permission"),
	}}
	parameterSchema = schema{"parameter", map[protowire.Number]field{1: blob("type_url"), 2: blob("value")}}

	contracts = map[uint64]schema{
		transferType: {"TransferContract", map[protowire.Number]field{1: blob("owner_address"), 2: blob("to_address"), 3: number("amount")}},
		triggerType: {"TriggerSmartContract", map[protowire.Number]field{
			1: blob("owner_address"), 2: blob("contract_address"), 3: refusing("call_value", unseen), 4: blob("data"),
			5: refusing("call_token_value", unseen), 6: refusing("token_id", unseen),
		}},
		delegateType: {"DelegateResourceContract", map[protowire.Number]field{
			1: blob("owner_address"), 2: number("resource"), 3: number("balance"), 4: blob("receiver_address"),
			5: refusing("lock", locking), 6: refusing("lock_period", locking),
		}},
		undelegateType: {"UnDelegateResourceContract", map[protowire.Number]field{
			1: blob("owner_address"), 2: number("resource"), 3: number("balance"), 4: blob("receiver_address"),
		}},
	}
)

// transaction is one that a wallet can sign.
type transaction struct {
	raw       []byte
	contract  uint64 // its type
	owner, to address
	token     address  // for triggerType
	amount    *big.Int // that is paid, or staked
	memo      string
	feeLimit  uint64
	expires   uint64 // in Unix milliseconds

	header, body message // raw_data, and the parameter of its contract
	schema       schema  // of the body
}

func parseTransaction(raw []byte, rescue bool) (t transaction, _ error) {
	m, err := rawSchema.read(raw)
	switch {
	case err != nil:
		return t, err
	case len(m.blobs["ref_block_bytes"]) != 2 || len(m.blobs["ref_block_hash"]) != 8 || m.numbers["expiration"] == 0:
		return t, errors.New("raw_data needs ref_block_bytes of 2 bytes, ref_block_hash of 8 bytes, and an expiration")
	case len(m.blobs["contract"]) == 0:
		return t, errors.New("raw_data has no contract")
	case !utf8.Valid(m.blobs["data"]):
		return t, fmt.Errorf("%w: the memo is not text in UTF-8", chain.ErrRefused)
	}
	t = transaction{raw: raw, memo: string(m.blobs["data"]), feeLimit: m.numbers["fee_limit"], expires: m.numbers["expiration"]}
	t.header = m
	if err := t.readContract(m.blobs["contract"], rescue); err != nil {
		return t, err
	}
	m = t.body
	if t.owner, err = m.address("owner_address"); err != nil {
		return t, err
	}
	switch t.contract {
	case transferType:
		t.amount = new(big.Int).SetUint64(m.numbers["amount"])
		t.to, err = m.address("to_address")
	case triggerType:
		err = t.readTokenTransfer(m)
	case delegateType, undelegateType:
		if reclaims := rescue && t.contract == undelegateType; m.numbers["resource"] != energy && !reclaims {
			return t, fmt.Errorf("%w: the resource of %s is not ENERGY", chain.ErrRefused, m.name)
		}
		t.amount = new(big.Int).SetUint64(m.numbers["balance"])
		t.to, err = m.address("receiver_address")
	}
	return t, err
}

// readContract reads a contract's type, and the message in its parameter.
func (t *transaction) readContract(b []byte, rescue bool) error {
	contract, err := contractSchema.read(b)
	if err != nil {
		return err
	}
	parameter, err := parameterSchema.read(contract.blobs["parameter"])
	if err != nil {
		return err
	}
	kind, url := contract.numbers["type"], string(parameter.blobs["type_url"])
	s, known := contracts[kind]
	if unstakes, is := rescueContracts[kind]; is {
		if !rescue {
			return fmt.Errorf("%w: an active Tron wallet only pays and delegates, and %s is for a rescue", chain.ErrRefused, unstakes.name)
		}
		s, known = unstakes, true
	}
	if !known {
		const format = "%w: the contract has the type %d (%.60q), and a Tron wallet only pays TRX and TRC-20 tokens, and delegates energy"
		return fmt.Errorf(format, chain.ErrRefused, kind, strings.TrimPrefix(url, typeURL))
	}
	if url != typeURL+s.name {
		return fmt.Errorf("the contract has the type %s, but its parameter is %.100q", s.name, url)
	}
	t.contract, t.schema = kind, s
	t.body, err = s.read(parameter.blobs["value"])
	return err
}

func (t *transaction) readTokenTransfer(m message) (err error) {
	if t.token, err = m.address("contract_address"); err != nil {
		return err
	}
	data := m.blobs["data"]
	words, transfers := bytes.CutPrefix(data, []byte(transferMethod))
	if !transfers {
		return fmt.Errorf("%w: it calls the method 0x%.4x, and a Tron wallet calls only a token's transfer", chain.ErrRefused, data)
	}
	if len(words) != 2*wordSize {
		return fmt.Errorf("the arguments of the token's transfer have %d bytes instead of %d", len(words), 2*wordSize)
	}
	const padding = wordSize - len(address{})
	if left := bytes.TrimLeft(words[:padding], "\x00"); len(left) > 0 && !bytes.Equal(left, []byte{addressPrefix}) {
		return errors.New("the recipient of the token's transfer is not an address: only zeros and 0x41 may precede it")
	}
	t.to, t.amount = address(words[padding:wordSize]), new(big.Int).SetBytes(words[wordSize:])
	return nil
}

// id is also what is signed.
func (t *transaction) id() [32]byte { return sha256.Sum256(t.raw) }

// signed returns the transaction as a node takes it.
func (t *transaction) signed(signature []byte) []byte {
	return signedSchema.write(message{blobs: map[string][]byte{"raw_data": t.raw, "signature": signature}})
}
