package solana

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/address/v2/base58"
)

// The chain's limits.
const (
	// MaxTransaction bounds a signed transaction of version 1 in bytes, and MaxPacket any other.
	MaxTransaction = 4096
	MaxPacket      = 1232

	maxItemsV1 = 64 // accounts, and instructions
)

// maxText has room for the largest transaction in hex, with line breaks.
const maxText = 3 * MaxTransaction

// The first byte of a message with a version. That of a legacy message is its number of signers, which is lower.
const (
	version0 = 0x80
	version1 = 0x81
)

// The bits that announce the settings of version 1, in the order of their values (SIMD-0385).
const (
	setsPriorityFee = 0b00011
	setsUnitLimit   = 0b00100
	setsDataLimit   = 0b01000
	setsHeap        = 0b10000
)

// message is the part of a transaction that is signed.
type message struct {
	raw          []byte
	signers      int // the first accounts, of which the first pays the fee
	readOnly     int // the last accounts
	accounts     []address
	instructions []instruction
	priorityFee  uint64 // of version 1, in lamports

	blockhash []byte
	compiled  []compiled // the instructions as they are encoded
	tables    []byte     // the encoded address lookup tables
}

type instruction struct {
	program  address
	accounts []address
	data     []byte
}

// parse reads a transaction or a bare message in hex, base58 or base64. A text can fit more than one alphabet, so it tries each. That
// is safe, because the bytes that it has decoded are those that are signed and returned.
func parse(file []byte) (*message, error) {
	if len(file) > maxText {
		return nil, invalid("the transaction has %d characters; the limit is %d", len(file), maxText)
	}
	text := strings.Join(strings.Fields(string(file)), "")
	var readings [][]byte
	if b, err := hex.DecodeString(strings.TrimPrefix(text, "0x")); err == nil {
		readings = append(readings, b)
	}
	if isBase58(text) {
		readings = append(readings, base58.Decode(text))
	}
	if b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "=")); err == nil {
		readings = append(readings, b)
	}
	err := invalid("give the serialised transaction or its message in base64, base58 or hex, without quotes or JSON around it")
	for i, b := range readings {
		m, why := parseTransaction(b)
		if !errors.Is(why, ErrInvalid) {
			return m, why
		}
		if i == 0 {
			err = why
		}
	}
	return nil, err
}

// parseTransaction finds the message among the signatures, which it ignores. They follow a message of version 1, and precede any other.
func parseTransaction(b []byte) (*message, error) {
	if len(b) == 0 || b[0] >= version0 {
		return parseMessage(b)
	}
	slots := int(b[0]) // some libraries write none before the first signature is made
	inner := b[min(len(b), 1+slots*ed25519.SignatureSize):]
	header := bytes.TrimPrefix(inner, []byte{version0})
	if len(header) == 0 || header[0] >= version0 || slots != 0 && slots != int(header[0]) {
		return parseMessage(b)
	}
	m, err := parseMessage(inner)
	if errors.Is(err, ErrInvalid) { // an account of a bare message can look like a header
		if bare, why := parseMessage(b); !errors.Is(why, ErrInvalid) {
			return bare, why
		}
	}
	return m, err
}

// compiled is an instruction that names its accounts by their positions.
type compiled struct {
	program        byte
	accounts, data []byte
}

func parseMessage(b []byte) (*message, error) {
	r, version := &reader{rest: b}, byte(0)
	if len(b) > 0 && b[0] >= version0 {
		if version = r.byte(); version > version1 {
			return nil, invalid("the message has version %d; only legacy messages and the versions 0 and 1 are known", version-version0)
		}
	}
	m := &message{signers: int(r.byte())}
	readOnlySigners, readOnlyOthers := int(r.byte()), int(r.byte())
	var tables int
	limit := MaxPacket - 1 // for the number of signatures
	if version == version1 {
		m.compiled, limit = m.readV1(r), MaxTransaction
	} else {
		m.compiled = m.readLegacy(r)
	}
	if version == version0 {
		m.tables = r.rest
		tables = r.skipTables()
	}
	m.raw = b[:len(b)-len(r.rest)]
	signatures := m.signers * ed25519.SignatureSize
	switch {
	case r.err != nil:
		return nil, r.err
	case len(r.rest) > 0 && (version != version1 || len(r.rest) != signatures):
		return nil, invalid("%d bytes follow the message", len(r.rest))
	case len(m.raw)+signatures > limit:
		return nil, invalid("the signed transaction would be %d bytes too large for the chain", len(m.raw)+signatures-limit)
	case readOnlySigners >= m.signers || m.signers+readOnlyOthers > len(m.accounts):
		return nil, invalid("the message's header has no fee payer, or counts more accounts than there are")
	case tables > 0:
		return nil, lookupError{refused("the message uses an address lookup table, whose addresses the node cannot see"), m.intent()}
	}
	m.readOnly = readOnlyOthers
	return m, m.resolve(m.compiled)
}

func (m *message) readAccounts(r *reader, count int) {
	for b := range slices.Chunk(r.take(count*len(address{})), len(address{})) {
		m.accounts = append(m.accounts, address(b))
	}
}

const blockhashSize = 32

func (m *message) readLegacy(r *reader) (all []compiled) {
	m.readAccounts(r, r.length())
	m.blockhash = r.take(blockhashSize)
	for n := r.length(); n > 0 && r.err == nil; n-- {
		all = append(all, compiled{program: r.byte(), accounts: r.take(r.length()), data: r.take(r.length())})
	}
	return all
}

func (m *message) readV1(r *reader) (all []compiled) {
	settings := r.number(4)
	m.blockhash = r.take(blockhashSize)
	instructions, accounts := int(r.byte()), int(r.byte())
	if max(instructions, accounts) > maxItemsV1 {
		r.fail(invalid("a message of version 1 has at most %d accounts and %[1]d instructions", maxItemsV1))
	}
	m.readAccounts(r, accounts)
	m.readSettings(r, settings)
	for header := range slices.Chunk(r.take(4*instructions), 4) {
		size := int(binary.LittleEndian.Uint16(header[2:]))
		all = append(all, compiled{program: header[0], accounts: r.take(int(header[1])), data: r.take(size)})
	}
	return all
}

func (m *message) readSettings(r *reader, settings uint64) {
	if settings&setsPriorityFee == setsPriorityFee {
		m.priorityFee, settings = r.number(8), settings&^setsPriorityFee
	}
	if unknown := settings &^ (setsUnitLimit | setsDataLimit | setsHeap); unknown != 0 {
		r.fail(refused("the message has the unknown settings %#x, which could change its fee", unknown))
	}
	for _, limit := range []uint64{setsUnitLimit, setsDataLimit} { // neither changes the fee
		if settings&limit != 0 {
			r.take(4)
		}
	}
	if settings&setsHeap != 0 {
		if err := checkHeap(r.number(4)); err != nil {
			r.fail(err)
		}
	}
}

func checkHeap(size uint64) error {
	const kiB = 1 << 10
	if size%kiB != 0 || size < 32*kiB || size > 256*kiB {
		return invalid("the heap size must be 32 to 256 whole KiB, and not %d bytes", size)
	}
	return nil
}

// resolve replaces positions with addresses.
func (m *message) resolve(all []compiled) error {
	for i, a := range m.accounts {
		if slices.Contains(m.accounts[:i], a) {
			return invalid("the message lists the account %s twice", a)
		}
	}
	missing := func(position byte) bool { return int(position) >= len(m.accounts) }
	for i, c := range all {
		if c.program == 0 || missing(c.program) || slices.ContainsFunc(c.accounts, missing) {
			return invalid("instruction %d names a program or an account that the message does not have", i+1)
		}
		in := instruction{program: m.accounts[c.program], data: c.data}
		for _, position := range c.accounts {
			in.accounts = append(in.accounts, m.accounts[position])
		}
		m.instructions = append(m.instructions, in)
	}
	return nil
}

func (m *message) isV1() bool { return m.raw[0] == version1 }

// signed returns the transaction of a message with one signer.
func (m *message) signed(signature []byte) []byte {
	if m.isV1() {
		return slices.Concat(m.raw, signature)
	}
	return slices.Concat([]byte{1}, signature, m.raw)
}
