package tron

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// schema describes one protobuf message.
type schema struct {
	name   string
	fields map[protowire.Number]field
}

type field struct {
	name   string
	wire   protowire.Type
	refuse string // why no wallet signs a transaction that has it
}

func number(name string) field        { return field{name: name, wire: protowire.VarintType} }
func blob(name string) field          { return field{name: name, wire: protowire.BytesType} }
func refusing(name, why string) field { return field{name: name, refuse: why} }

// message has the values of a message's fields by their names. One that is absent is zero or empty.
type message struct {
	name    string
	numbers map[string]uint64
	blobs   map[string][]byte
}

// read accepts only the bytes that protobuf itself writes for the values in them.
func (s schema) read(b []byte) (message, error) {
	m, seen := message{s.name, map[string]uint64{}, map[string][]byte{}}, map[protowire.Number]bool{}
	for rest := b; len(rest) > 0; {
		num, wire, n := protowire.ConsumeTag(rest)
		if n < 0 {
			return m, fmt.Errorf("%s is cut off, or is not protobuf", s.name)
		}
		f, known := s.fields[num]
		switch rest = rest[n:]; {
		case !known:
			return m, fmt.Errorf("%s has the unknown field %d", s.name, num)
		case f.refuse != "":
			return m, fmt.Errorf("%w: %s has %s, %s", chain.ErrRefused, s.name, f.name, f.refuse)
		case seen[num]:
			return m, fmt.Errorf("%s has %s twice", s.name, f.name)
		case wire != f.wire:
			return m, fmt.Errorf("%s.%s has the wrong type", s.name, f.name)
		case wire == protowire.VarintType:
			m.numbers[f.name], n = protowire.ConsumeVarint(rest)
		default:
			m.blobs[f.name], n = protowire.ConsumeBytes(rest)
		}
		if n < 0 {
			return m, fmt.Errorf("%s.%s is cut off, or is not protobuf", s.name, f.name)
		}
		if m.numbers[f.name] > math.MaxInt64 {
			return m, fmt.Errorf("%s.%s is negative", s.name, f.name)
		}
		seen[num], rest = true, rest[n:]
	}
	if !bytes.Equal(s.write(m), b) {
		return m, fmt.Errorf("%s is not in protobuf's canonical encoding, so the chain would compute another id", s.name)
	}
	return m, nil
}

func (s schema) write(m message) (b []byte) {
	for _, num := range slices.Sorted(maps.Keys(s.fields)) {
		name := s.fields[num].name
		if v := m.numbers[name]; v != 0 {
			b = protowire.AppendVarint(protowire.AppendTag(b, num, protowire.VarintType), v)
		}
		if v := m.blobs[name]; len(v) > 0 {
			b = protowire.AppendBytes(protowire.AppendTag(b, num, protowire.BytesType), v)
		}
	}
	return b
}

func (m message) address(name string) (address, error) {
	a, valid := prefixed(m.blobs[name])
	if !valid {
		return a, fmt.Errorf("%s.%s is not 0x41 and 20 bytes", m.name, name)
	}
	return a, nil
}
