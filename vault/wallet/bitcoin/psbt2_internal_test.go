package bitcoin

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/wire/v2"
)

func (s *section) put(kind byte, value ...byte) { *s = s.with(entry{[]byte{kind}, value}) }

func (s *section) drop(kind byte) {
	s.entries = slices.Delete(s.entries, s.index(kind), s.index(kind)+1)
}

func le32(n uint32) []byte { return binary.LittleEndian.AppendUint32(nil, n) }

// version2 moves the draft's transaction into its sections.
func (d *draft) version2() *packet {
	p := &packet{global: d.global, inputs: slices.Clone(d.inputs), outputs: slices.Clone(d.outputs)}
	p.global.put(globalVersion, le32(2)...)
	p.global.put(globalTxVersion, le32(uint32(d.tx.Version))...)
	p.global.put(globalInputCount, byte(len(p.inputs)))
	p.global.put(globalOutputCount, byte(len(p.outputs)))
	for i, in := range d.tx.TxIn {
		p.inputs[i].put(inPreviousTxID, in.PreviousOutPoint.Hash[:]...)
		p.inputs[i].put(inOutputIndex, le32(in.PreviousOutPoint.Index)...)
		if in.Sequence != wire.MaxTxInSequenceNum {
			p.inputs[i].put(inSequence, le32(in.Sequence)...)
		}
	}
	for i, out := range d.tx.TxOut {
		p.outputs[i].put(outAmount, binary.LittleEndian.AppendUint64(nil, uint64(out.Value))...)
		p.outputs[i].put(outScript, out.PkScript...)
	}
	return p
}

func (p *packet) encoded() []byte {
	return encodePSBT(slices.Concat([]section{p.global}, p.inputs, p.outputs))
}

func TestVersion2IsSignedLikeVersion0AndKeepsItsFields(t *testing.T) {
	for _, h := range []holder{newHolder(P2WPKH, true), newHolder(Taproot, false)} {
		d := h.draft()
		d.tx.LockTime, d.tx.TxIn[1].Sequence = 800_000, wire.MaxTxInSequenceNum
		d.inputs[0].put(0xf0, 1)
		d.outputs[0].put(0xf0, 2)
		p := d.version2()
		p.global.put(globalFallbackLockTime, le32(800_000)...)
		p.global.put(globalModifiable, 0xff)
		s := must(h.Decode(p.encoded()))
		if want := must(h.Decode(d.bytes())); s.TxID != want.TxID || !reflect.DeepEqual(s.Signings(), want.Signings()) {
			t.Errorf("%s: the versions sign different transactions", h.Script)
		}
		signed := must(parsePSBT(must(h.spend(s, d.previous))))
		for i, in := range signed.inputs {
			signed.inputs[i].entries = in.entries[:len(in.entries)-1]
		}
		if p.global.put(globalModifiable, 0xfc); !bytes.Equal(signed.encoded(), p.encoded()) {
			t.Errorf("%s: without its signatures, the answer is %x", h.Script, signed.encoded())
		}
	}
}

func TestTheLockTimeOfVersion2(t *testing.T) {
	const day = 1_700_000_000
	type requires struct{ height, time uint32 }
	d := newHolder(P2WPKH, true).draft()
	for inputs, want := range map[[2]requires]uint32{
		{}:                       77,
		{{}, {height: 5}}:        5,
		{{9, 0}, {5, day}}:       9,
		{{5, day + 1}, {9, day}}: 9,
		{{9, day + 1}, {0, day}}: day + 1,
		{{time: day}, {}}:        day,
		{{9, 0}, {0, day}}:       0, // there is none
	} {
		p := d.version2()
		p.global.put(globalFallbackLockTime, le32(77)...)
		for i, r := range inputs {
			for kind, value := range map[byte]uint32{inRequiredHeight: r.height, inRequiredTime: r.time} {
				if value != 0 {
					p.inputs[i].put(kind, le32(value)...)
				}
			}
		}
		if got, err := parsePSBT(p.encoded()); (err != nil) != (want == 0) || err == nil && got.tx.LockTime != want {
			t.Errorf("%v: %+v, %v; want %d", inputs, got, err, want)
		}
	}
}

func TestMalformedVersion2(t *testing.T) {
	h := newHolder(P2WPKH, true)
	for want, spoil := range map[string]func(*packet){
		"lacks the transaction version":       func(p *packet) { p.global.drop(globalTxVersion) },
		"lacks the input count":               func(p *packet) { p.global.drop(globalInputCount) },
		"input 1: it lacks the previous txid": func(p *packet) { p.inputs[1].drop(inPreviousTxID) },
		"input 0: it lacks the output index":  func(p *packet) { p.inputs[0].drop(inOutputIndex) },
		"output 0: it lacks the amount":       func(p *packet) { p.outputs[0].drop(outAmount) },
		"output 1: it lacks the script":       func(p *packet) { p.outputs[1].drop(outScript) },
		"must have 32 bytes, not 1":           func(p *packet) { p.inputs[0].put(inPreviousTxID, 1) },
		"flags must have 1 bytes":             func(p *packet) { p.global.put(globalModifiable) },
		"outputs is malformed":                func(p *packet) { p.global.put(globalOutputCount, 0xfd, 2, 0) },
		"1 to 500 inputs, not 4294967295":     func(p *packet) { p.global.put(globalInputCount, 0xfe, 0xff, 0xff, 0xff, 0xff) },
		"output 2: it is cut short":           func(p *packet) { p.global.put(globalOutputCount, 3) },
		"transaction of version 0":            func(p *packet) { p.global.put(globalTransaction, serialised(h.draft().tx)...) },
		"below 500000000, not 0":              func(p *packet) { p.inputs[0].put(inRequiredHeight, le32(0)...) },
		"below 500000000, not 500000000":      func(p *packet) { p.inputs[0].put(inRequiredHeight, le32(500_000_000)...) },
		"at least 500000000":                  func(p *packet) { p.inputs[0].put(inRequiredTime, le32(499_999_999)...) },
		"type 0x03 has the wrong length":      func(p *packet) { p.outputs[0] = p.outputs[0].with(entry{[]byte{outAmount, 1}, nil}) },
	} {
		p := h.draft().version2()
		spoil(p)
		if _, err := h.Decode(p.encoded()); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
