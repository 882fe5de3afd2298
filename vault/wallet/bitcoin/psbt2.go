package bitcoin

import (
	"cmp"
	"slices"

	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"
)

// The key types of BIP-370, which spreads the transaction over the sections.
const (
	globalTxVersion        = 0x02
	globalFallbackLockTime = 0x03
	globalInputCount       = 0x04
	globalOutputCount      = 0x05
	globalModifiable       = 0x06

	inPreviousTxID   = 0x0e
	inOutputIndex    = 0x0f
	inSequence       = 0x10
	inRequiredTime   = 0x11
	inRequiredHeight = 0x12

	outAmount = 0x03
	outScript = 0x04
)

// The flags of globalModifiable that a signature over all inputs and outputs clears.
const inputsModifiable, outputsModifiable = 1 << 0, 1 << 1

// field is a key type that only version 2 has.
type field struct {
	kind     byte
	name     string
	size     int // of its value; 0: any
	required bool
}

var (
	globalFields = []field{
		{globalTxVersion, "transaction version", 4, true}, {globalFallbackLockTime, "fallback lock time", 4, false},
		{globalInputCount, "input count", 0, true}, {globalOutputCount, "output count", 0, true},
		{globalModifiable, "modifiable flags", 1, false},
	}
	inputFields = []field{
		{inPreviousTxID, "previous txid", 32, true}, {inOutputIndex, "output index", 4, true}, {inSequence, "sequence number", 4, false},
		{inRequiredTime, "required lock time", 4, false}, {inRequiredHeight, "required lock height", 4, false},
	}
	outputFields = []field{{outAmount, "amount", 8, true}, {outScript, "script", 0, true}}
)

// index finds the entry of a type without key data; -1 if there is none.
func (s section) index(kind byte) int {
	return slices.IndexFunc(s.entries, func(e entry) bool { return len(e.key) == 1 && e.key[0] == kind })
}

// number reads a field that check has passed.
func (s section) number(kind byte, absent uint64) uint64 {
	value, found := s.get(kind)
	if !found {
		return absent
	}
	return (&cursor{rest: value}).number(len(value))
}

func (s section) check(fields []field) error {
	for _, f := range fields {
		switch value, found := s.get(f.kind); {
		case slices.ContainsFunc(s.entries, func(e entry) bool { return e.key[0] == f.kind && len(e.key) > 1 }):
			return invalid(s.name, "the key of type 0x%02x has the wrong length", f.kind)
		case !found && f.required:
			return invalid(s.name, "it lacks the %s, which a PSBT of version 2 needs", f.name)
		case found && f.size != 0 && len(value) != f.size:
			return invalid(s.name, "its %s must have %d bytes, not %d", f.name, f.size, len(value))
		}
	}
	return nil
}

// excludeVersion2 refuses a PSBT of version 0 that describes its transaction a second time, since programs could read either one.
func (p *packet) excludeVersion2() error {
	exclude := func(fields []field, sections ...section) error {
		for _, s := range sections {
			if i := slices.IndexFunc(fields, func(f field) bool { return s.index(f.kind) >= 0 }); i >= 0 {
				return invalid(s.name, "it has the %s of version 2, but the PSBT has version 0", fields[i].name)
			}
		}
		return nil
	}
	return cmp.Or(exclude(globalFields, p.global), exclude(inputFields, p.inputs...), exclude(outputFields, p.outputs...))
}

// readVersion2 reads the sections after the global one, and assembles the transaction from them.
func (p *packet) readVersion2(c *cursor) (err error) {
	if _, found := p.global.get(globalTransaction); found {
		return invalid(p.global.name, "it has the unsigned transaction of version 0, but the PSBT has version 2")
	}
	if err := p.global.check(globalFields); err != nil {
		return err
	}
	var counts [2]uint64
	for i, kind := range []byte{globalInputCount, globalOutputCount} {
		value, _ := p.global.get(kind)
		count := &cursor{rest: value}
		if counts[i] = count.compact(); !count.done() {
			return invalid(p.global.name, "its count of inputs or outputs is malformed")
		}
	}
	if err := p.readSections(c, counts[0], counts[1]); err != nil {
		return err
	}
	p.tx = &wire.MsgTx{Version: int32(p.global.number(globalTxVersion, 0))}
	for _, s := range p.inputs {
		if err := s.check(inputFields); err != nil {
			return err
		}
		id, _ := s.get(inPreviousTxID)
		p.tx.AddTxIn(&wire.TxIn{
			PreviousOutPoint: wire.OutPoint{Hash: [32]byte(id), Index: uint32(s.number(inOutputIndex, 0))},
			Sequence:         uint32(s.number(inSequence, uint64(wire.MaxTxInSequenceNum))),
		})
	}
	for _, s := range p.outputs {
		if err := s.check(outputFields); err != nil {
			return err
		}
		script, _ := s.get(outScript)
		p.tx.AddTxOut(wire.NewTxOut(int64(s.number(outAmount, 0)), script))
	}
	p.tx.LockTime, err = p.lockTime()
	return err
}

// lockTime is "Determining Lock Time" of BIP-370: the highest requirement of the type that every input supports, a height if both are.
func (p *packet) lockTime() (uint32, error) {
	var height, time uint64
	byHeight, byTime := true, true
	for _, s := range p.inputs {
		h, t := s.number(inRequiredHeight, 0), s.number(inRequiredTime, 0)
		switch {
		case s.index(inRequiredHeight) >= 0 && (h == 0 || h >= txscript.LockTimeThreshold):
			return 0, invalid(s.name, "its required lock height must be above 0 and below 500000000, not %d", h)
		case s.index(inRequiredTime) >= 0 && t < txscript.LockTimeThreshold:
			return 0, invalid(s.name, "its required lock time must be at least 500000000, not %d", t)
		case h != 0 || t != 0:
			height, time, byHeight, byTime = max(height, h), max(time, t), byHeight && h != 0, byTime && t != 0
		}
	}
	switch {
	case height == 0 && time == 0:
		return uint32(p.global.number(globalFallbackLockTime, 0)), nil
	case byHeight:
		return uint32(height), nil
	case byTime:
		return uint32(time), nil
	}
	return 0, invalid("lock time", "one input requires a block height and another a time, and a transaction can have only one of them")
}

// signedGlobal returns the global section as a signer leaves it (BIP-370, "Signer"). Flags that it does not know stay as they are.
func (p *packet) signedGlobal() section {
	s := section{p.global.name, slices.Clone(p.global.entries)}
	if i := s.index(globalModifiable); i >= 0 {
		s.entries[i].value = []byte{s.entries[i].value[0] &^ (inputsModifiable | outputsModifiable)}
	}
	return s
}
