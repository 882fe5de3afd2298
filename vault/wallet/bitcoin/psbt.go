package bitcoin

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/btcsuite/btcd/wire/v2"

	"github.com/conclave-vault/conclave/internal/textfile"
)

const (
	// MaxPSBT bounds a PSBT in bytes, in whichever encoding it is given.
	MaxPSBT = 1 << 20
	// MaxInputs and MaxOutputs bound a transaction, and with it the derivations and signatures of one request.
	MaxInputs  = 500
	MaxOutputs = 500

	maxEntries = 64 // in one section
)

const magic = "psbt\xff"

// The key types of BIP-174 and BIP-371 that a signer of single keys has to understand. Others are kept as they are.
const (
	globalTransaction = 0x00
	globalVersion     = 0xfb

	inPreviousTransaction = 0x00
	inWitnessUTXO         = 0x01
	inPartialSignature    = 0x02
	inSighashType         = 0x03
	inRedeemScript        = 0x04
	inWitnessScript       = 0x05
	inDerivation          = 0x06
	inFinalScript         = 0x07
	inFinalWitness        = 0x08
	inTaprootSignature    = 0x13
	inTaprootLeaf         = 0x15
	inTaprootDerivation   = 0x16
	inTaprootInternalKey  = 0x17
	inTaprootMerkleRoot   = 0x18

	outRedeemScript       = 0x00
	outWitnessScript      = 0x01
	outDerivation         = 0x02
	outTaprootInternalKey = 0x05
	outTaprootDerivation  = 0x07
)

// keySizes gives, for each known type, the lengths that may follow the type in a key.
type keySizes map[byte][]int

var (
	bare, publicKey, xOnlyKey = []int{0}, []int{33, 65}, []int{32}

	globalKeys = keySizes{globalTransaction: bare, globalVersion: bare}
	inputKeys  = keySizes{
		inPreviousTransaction: bare, inWitnessUTXO: bare, inPartialSignature: publicKey, inSighashType: bare, inRedeemScript: bare,
		inWitnessScript: bare, inDerivation: publicKey, inFinalScript: bare, inFinalWitness: bare, inTaprootSignature: bare,
		inTaprootDerivation: xOnlyKey, inTaprootInternalKey: bare, inTaprootMerkleRoot: bare,
	}
	outputKeys = keySizes{
		outRedeemScript: bare, outWitnessScript: bare, outDerivation: publicKey, outTaprootInternalKey: bare, outTaprootDerivation: xOnlyKey,
	}
)

// packet is a PSBT of version 0 or 2, with every entry that it came with.
type packet struct {
	tx              *wire.MsgTx
	global          section
	inputs, outputs []section
}

// section is one of a PSBT's maps.
type section struct {
	name    string // for errors
	entries []entry
}

type entry struct{ key, value []byte }

// get returns the first entry of a type.
func (s section) get(kind byte) (value []byte, found bool) {
	for _, e := range s.entries {
		if e.key[0] == kind {
			return e.value, true
		}
	}
	return nil, false
}

// with returns a copy that has the entry, in place of any with the same key.
func (s section) with(e entry) section {
	others := slices.DeleteFunc(slices.Clone(s.entries), func(old entry) bool { return bytes.Equal(old.key, e.key) })
	return section{s.name, append(others, e)}
}

// binaryPSBT undoes base64 or hex, however the text was saved.
func binaryPSBT(file []byte) ([]byte, error) {
	if len(file) > MaxPSBT {
		return nil, invalid("PSBT", "it has %d bytes; the limit is %d", len(file), MaxPSBT)
	}
	if bytes.HasPrefix(file, []byte(magic)) {
		return bytes.Clone(file), nil
	}
	text := string(textfile.WithoutSpace(textfile.Unmarked(file)))
	for _, decode := range []func(string) ([]byte, error){base64.StdEncoding.DecodeString, hex.DecodeString} {
		if raw, err := decode(text); err == nil && bytes.HasPrefix(raw, []byte(magic)) {
			return raw, nil
		}
	}
	return nil, invalid("PSBT", "%s", notAPSBT(text))
}

// notAPSBT says what a text without white space is instead.
func notAPSBT(text string) string {
	switch first, _ := utf8.DecodeRuneInString(text); {
	case first == '{' || first == '[':
		return "it is JSON; give only the PSBT in it, which jq -r .psbt prints from a reply of Bitcoin Core"
	case strings.ContainsRune("\"'`“‘", first):
		return "it is in quotes; remove them, or print it with jq -r"
	case strings.HasPrefix(text, "cHNidP"), strings.HasPrefix(strings.ToLower(text), hex.EncodeToString([]byte(magic))):
		return "it begins like a PSBT, but its base64 or hex is cut short or has other characters in it"
	}
	return "it is not a PSBT in binary, base64 or hex; a raw transaction lacks the amounts that a signer must check"
}

func parsePSBT(file []byte) (*packet, error) {
	raw, err := binaryPSBT(file)
	if err != nil {
		return nil, err
	}
	c, p := &cursor{rest: raw[len(magic):]}, new(packet)
	if p.global, err = readSection(c, "global section", globalKeys); err != nil {
		return nil, err
	}
	version, stated := p.global.get(globalVersion)
	switch {
	case !stated || string(version) == "\x00\x00\x00\x00":
		err = p.readVersion0(c)
	case string(version) == "\x02\x00\x00\x00":
		err = p.readVersion2(c)
	default:
		err = invalid("PSBT version", "only the versions 0 and 2 are supported")
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (p *packet) readVersion0(c *cursor) (err error) {
	if p.tx, err = unsignedTransaction(p.global); err != nil {
		return err
	}
	if err := p.readSections(c, uint64(len(p.tx.TxIn)), uint64(len(p.tx.TxOut))); err != nil {
		return err
	}
	return p.excludeVersion2()
}

// readSections reads everything after the global section.
func (p *packet) readSections(c *cursor, inputs, outputs uint64) (err error) {
	switch {
	case inputs == 0 || inputs > MaxInputs:
		return invalid("unsigned transaction", "it must have 1 to %d inputs, not %d", MaxInputs, inputs)
	case outputs == 0 || outputs > MaxOutputs:
		return invalid("unsigned transaction", "it must have 1 to %d outputs, not %d", MaxOutputs, outputs)
	}
	p.inputs, p.outputs = make([]section, inputs), make([]section, outputs)
	for i := range p.inputs {
		if p.inputs[i], err = readSection(c, fmt.Sprintf("input %d", i), inputKeys); err != nil {
			return err
		}
	}
	for i := range p.outputs {
		if p.outputs[i], err = readSection(c, fmt.Sprintf("output %d", i), outputKeys); err != nil {
			return err
		}
	}
	if !c.done() {
		return invalid("PSBT", "%d bytes follow the last output", len(c.rest))
	}
	return nil
}

func readSection(c *cursor, name string, known keySizes) (section, error) {
	s := section{name: name}
	for key := c.bytes(); len(key) > 0; key = c.bytes() {
		sizes := known[key[0]]
		switch {
		case len(s.entries) == maxEntries:
			return s, invalid(name, "it has more than %d entries", maxEntries)
		case sizes != nil && !slices.Contains(sizes, len(key)-1):
			return s, invalid(name, "the key of type 0x%02x has the wrong length", key[0])
		case slices.ContainsFunc(s.entries, func(e entry) bool { return bytes.Equal(e.key, key) }):
			return s, invalid(name, "a key of type 0x%02x is given twice", key[0])
		}
		s.entries = append(s.entries, entry{key, c.bytes()})
	}
	if c.failed {
		return s, invalid(name, "it is cut short, or has a wrong length field")
	}
	return s, nil
}

func unsignedTransaction(global section) (*wire.MsgTx, error) {
	const field = "unsigned transaction"
	raw, _ := global.get(globalTransaction)
	tx, witness, ok := parseTransaction(raw)
	switch {
	case !ok:
		return nil, invalid(field, "it is missing or malformed")
	case witness || slices.ContainsFunc(tx.TxIn, func(in *wire.TxIn) bool { return len(in.SignatureScript) > 0 }):
		return nil, invalid(field, "it must have no input scripts and no witnesses")
	}
	return tx, nil
}

// encodePSBT writes the sections in order.
func encodePSBT(sections []section) []byte {
	out := bytes.NewBufferString(magic)
	for _, s := range sections {
		for _, e := range s.entries {
			_ = wire.WriteVarBytes(out, 0, e.key) // a buffer does not fail
			_ = wire.WriteVarBytes(out, 0, e.value)
		}
		out.WriteByte(0)
	}
	return out.Bytes()
}
